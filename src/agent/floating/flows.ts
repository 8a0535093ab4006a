/**
 * Lists the flows of the floating addresses from what the rules decide by: sockets, translated connections, and the set of UDP
 * flows. Connection tracking would miss the clients within the fabric, and ends UDP flows at other times than the rules do.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import { endOf } from "../../core/flow/lifecycle.ts";
import {
  type ConntrackRecord,
  createFlowScope,
  type FlowScope,
  isTranslated,
  isUnaccepted,
  ListingObserver,
  type ObservedChange,
  observeConntrack,
  observeEvent,
} from "../../core/flow/observe.ts";
import { udpKey } from "../../floating/drain/flows.ts";
import { recordOf } from "../../floating/ipvs/connections.ts";
import { type IpvsReader, listIpvsOwned } from "../../floating/ipvs/listing.ts";
import type { FloatingKernelReader, UdpFlow } from "../../floating/kernel-reader.ts";
import { type FloatingAddress, familiesOf } from "../../host/dataplane/floating/layout.ts";
import { isFollowed } from "../../host/dataplane/floating/ports.ts";
import { dnsPort, reportPort } from "../../host/dataplane/nft/peer-protocol.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import type { HostListings } from "../flows/host-listings.ts";
import type { ListedFlows } from "../flows/listings.ts";

/** A floating address has no generations. */
const generation = 0n;
const slices = { sliceMs: 4, itemsPerLook: 32 } as const;

export class FloatingFlows implements ListedFlows {
  readonly #floating: () => readonly FloatingAddress[];
  readonly #listings: Pick<HostListings, "walk">;
  readonly #kernelReader: Pick<FloatingKernelReader, "udpFlows"> & IpvsReader;
  #scope = createFlowScope(new Map(), []);

  /** No other code may use `kernelReader`, because other tasks run in the middle of a listing. */
  constructor(
    floating: () => readonly FloatingAddress[],
    listings: Pick<HostListings, "walk">,
    kernelReader: Pick<FloatingKernelReader, "udpFlows"> & IpvsReader,
  ) {
    this.#floating = floating;
    this.#listings = listings;
    this.#kernelReader = kernelReader;
  }

  get addresses(): readonly IpAddress[] {
    return this.#floating().map(({ address }) => address);
  }

  /** A TCP connection may begin and end between two listings. A UDP flow stays in its set for longer. */
  observer(): ((record: ConntrackRecord) => ObservedChange | undefined) | undefined {
    if (this.#floating().length === 0) return undefined;
    const { scope } = this;
    return (record) => {
      // The agents' reports and tests are SYNs that begin no connection.
      if (record.tcpState === "SYN_SENT" && record.original.destinationPort === reportPort) return undefined;
      if (record.protocol === "tcp") return observeEvent(record, scope);
      // A command is about to cut the flow. The next listing shows whether it has ended.
      const cut = endOf(record) === "cut" ? observeConntrack(record, scope) : undefined;
      return cut && { ...cut, state: "closed", forgotten: true };
    };
  }

  /** The set of UDP flows lacks DNS and the ports that are left out. With `keep: planned`, the listing has them. */
  sideObserver(): ((record: ConntrackRecord) => ObservedChange | undefined) | undefined {
    const entries = this.#floating();
    if (entries.length === 0) return undefined;
    const { scope } = this;
    return (record) => {
      const change = record.protocol === "udp" ? observeConntrack(record, scope) : undefined;
      if (change === undefined) return undefined;
      const { address, port } = change.key;
      const entry = entries.find((each) => each.address === address);
      if (entry === undefined) return undefined;
      // The settings may have changed since the flow began, so every end counts.
      if (change.state === "closed") return change;
      return entry.keep !== "planned" && isLeftOut(entry, port) ? change : undefined;
    };
  }

  get scope(): FlowScope {
    const { addresses } = this;
    const { owned } = this.#scope;
    if (addresses.length !== owned.size || !addresses.every((address) => owned.has(address)))
      this.#scope = createFlowScope(new Map(addresses.map((address) => [address, { address, generation }])), []);
    return this.#scope;
  }

  async list(note: (flow: ObservedChange) => void, only?: "udp"): Promise<void> {
    const families = familiesOf(this.#floating());
    if (families.length === 0) return;
    const observer = new ListingObserver(this.scope);
    const take = (flow: ObservedChange | undefined): void => flow && note(flow);
    // Outside a drain, these addresses have no set of UDP flows.
    const planned = new Set(this.#floating().flatMap(({ address, keep }) => (keep === "planned" ? [address] : [])));
    const ofIpvs = only === "udp" ? [] : [...listIpvsOwned(this.#kernelReader, this.addresses).values()].flat();
    await eachInSlices(ofIpvs, (entry) => take(observer.connection(recordOf(entry))), slices);
    if (only !== "udp" || planned.size > 0)
      await this.#listings.walk(this.addresses.length === 1 ? this.addresses[0] : undefined, {
        connection(record) {
          const counts =
            record.protocol === "tcp"
              ? isTranslated(record) || isUnaccepted(record)
              : planned.has(record.original.destination);
          if (counts) take(observer.connection(record));
        },
        socket: (socket) => take(observer.socket(socket)),
      });
    for (const family of families)
      await eachInSlices(this.#kernelReader.udpFlows(family), (flow) => note(changeOf(flow)), slices);
  }
}

/** Whether the set of UDP flows never has those of this port. */
export function isLeftOut(entry: FloatingAddress, port: number): boolean {
  return port === dnsPort || !isFollowed(entry, "udp", port);
}

function changeOf(flow: UdpFlow): ObservedChange {
  return { key: udpKey(flow), state: "open", generation, forgotten: false };
}
