/** Knows the neighbours on a device that have not answered ARP or neighbour discovery. */
import type { IpAddress } from "../../../core/flow/address.ts";
import type { Device } from "../devices/device.ts";
import { messageFlag } from "../libc.ts";
import { decodeAttributes, decodeMessages, viewOf } from "../netlink/attributes.ts";
import { NetlinkSocket, netlinkFamily } from "../netlink/netlink.ts";
import { accept, drop, jump, load, type Step, socketFilter } from "../netlink/socket-filter.ts";
import { findNeighbour } from "./neighbour.ts";
import { addressFromRaw } from "./rtnetlink.ts";

/** RTNLGRP_NEIGH */
const group = 3;
/** Of ndm_state in a message, and of other fields in struct ndmsg. */
const offsetOf = { state: 24, device: 4, attributes: 12 } as const;
/** NUD_FAILED */
const failed = 0x20;
const addressField = 1;
const eventBytes = 512;
const eventsMax = 1_000;
/** Further neighbours are not noticed until one of these answers or is forgotten. */
const neighboursMax = 256;

const onlyFailures: readonly Step<"accept" | "drop">[] = [
  { code: load.byteAt, value: offsetOf.state },
  { code: jump.equal, value: failed, yes: "accept", no: "drop" },
  { label: "accept", ...accept },
  { label: "drop", ...drop },
];

export class SilentNeighbours implements Disposable {
  readonly #events = new NetlinkSocket(netlinkFamily.route, { groups: [group] });
  readonly #buffer = new Uint8Array(eventBytes);
  #silent: readonly IpAddress[] = [];

  constructor() {
    this.#events.attachFilter(socketFilter(onlyFailures));
  }

  /** Sorted. A neighbour stays until it answers, or until the kernel forgets it. @throws KernelError */
  read(routes: NetlinkSocket, { name, index }: Device): readonly IpAddress[] {
    const candidates = new Set(this.#silent);
    for (let count = 0; count < eventsMax; count++) {
      const length = this.#events.receive(this.#buffer, messageFlag.dontWait);
      if (length === "empty") break;
      if (typeof length !== "number" || candidates.size >= neighboursMax) continue;
      for (const { payload } of decodeMessages(this.#buffer.subarray(0, length)) ?? []) {
        const address = addressFromRaw(decodeAttributes(payload.subarray(offsetOf.attributes))?.bytes(addressField));
        if (address !== undefined && viewOf(payload).getInt32(offsetOf.device, true) === index) candidates.add(address);
      }
    }
    const isSilent = (address: IpAddress): boolean =>
      findNeighbour(routes, { device: name, address })?.linkAddress === "";
    this.#silent = [...candidates].filter(isSilent).sort();
    return this.#silent;
  }

  [Symbol.dispose](): void {
    this.#events[Symbol.dispose]();
  }
}
