/** Reads the reports of multicast listeners that arrive at one device, without waiting and before any firewall (man 7 packet). */
import type { IpAddress } from "../../../core/flow/address.ts";
import { readListenerReport } from "../../dataplane/packets/listener-query.ts";
import { etherTypes } from "../../dataplane/packets/neighbour-question.ts";
import { addressFamily, KernelSocket, messageFlag, socketType } from "../libc.ts";
import { accept, drop, jump, load, socketFilter } from "../netlink/socket-filter.ts";
import { packetAddress } from "./frame-socket.ts";

/** SOL_PACKET, PACKET_ADD_MEMBERSHIP and PACKET_MR_ALLMULTI */
const membership = { level: 263, option: 1, allMulticast: 2 } as const;
const readsMax = 4_096;

export class ListenerReportSocket implements Disposable {
  readonly #socket: KernelSocket;

  /** @throws KernelError */
  constructor(deviceIndex: number) {
    using onFailure = new DisposableStack();
    this.#socket = onFailure.use(new KernelSocket("packet socket", addressFamily.packet, socketType.datagram, 0));
    // Few other packets have hop-by-hop options.
    this.#socket.attachFilter(
      socketFilter([
        { code: load.byteAt, value: 6 },
        { code: jump.equal, value: 0, yes: "next", no: "drop" },
        accept,
        { ...drop, label: "drop" },
      ]),
    );
    this.#socket.bind(packetAddress(etherTypes[6], deviceIndex));
    // Reports go to a group of routers, which the network card would filter out.
    const request = new Uint8Array(Int32Array.of(deviceIndex, membership.allMulticast, 0, 0).buffer);
    this.#socket.trySetOption(membership.level, membership.option, request);
    onFailure.move();
  }

  /** The groups that this host has reported since the last call. */
  *groupsOf(source: IpAddress): Generator<IpAddress> {
    const buffer = new Uint8Array(9_216);
    for (let reads = 0; reads < readsMax; reads++) {
      const length = this.#socket.receive(buffer, messageFlag.dontWait);
      if (typeof length !== "number") return;
      const report = readListenerReport(buffer.subarray(0, length));
      if (report?.source === source) yield* report.groups;
    }
  }

  [Symbol.dispose](): void {
    this.#socket[Symbol.dispose]();
  }
}
