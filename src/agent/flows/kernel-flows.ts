/** Shows the kernel's sockets and tracking entries as flows, one at a time or in a scan. */
import type { IpAddress } from "../../core/flow/address.ts";
import { type FlowKey, flowKeyText } from "../../core/flow/flow.ts";
import type { KnownFlow } from "../../core/flow/known-flow.ts";
import {
  type ConntrackRecord,
  type FlowScope,
  ListingObserver,
  type ObservedChange,
  observeSocket,
  reversed,
  type SocketRecord,
} from "../../core/flow/observe.ts";
import type { EntryTimeouts } from "../../core/flow/progress.ts";
import { type Lookup, needsEntry } from "../../core/flow/verdicts.ts";
import type { Lookups } from "./listings.ts";

export class KernelFlows {
  readonly #kernel: Lookups;
  readonly #scopes: () => readonly FlowScope[];

  /** If several scopes have an address, the first counts. */
  constructor(kernel: Lookups, scopes: () => readonly FlowScope[]) {
    this.#kernel = kernel;
    this.#scopes = scopes;
  }

  socket(key: FlowKey): ObservedChange | undefined {
    const place = this.#placeOf(key);
    const socket = place && this.#kernel.socket(place.ends);
    return socket && observeSocket(socket, place.scope);
  }

  lookUp(key: FlowKey, flow: KnownFlow | undefined): Lookup {
    const place = this.#placeOf(key);
    if (place === undefined) return { socket: undefined, entry: undefined, isFromPeer: false, listed: undefined };
    const { ends, scope } = place;
    const record = this.#kernel.socket(ends);
    const socket = record && observeSocket(record, scope);
    if (!needsEntry(flow, socket)) return { socket, entry: undefined, isFromPeer: false, listed: socket };
    const arriving = { source: key.peer, sourcePort: key.peerPort, destination: ends.local, destinationPort: key.port };
    // The second finds the entry of a socket whose packets the host translates.
    const entry = this.#kernel.entry(arriving) ?? (record && this.#kernel.entry(reversed(arriving)));
    const observer = new ListingObserver(scope);
    const changes = [entry && observer.connection(entry), record && observer.socket(record)];
    const listed = changes.findLast((change) => change !== undefined && flowKeyText(change.key) === flowKeyText(key));
    return { socket, entry, isFromPeer: entry?.original.source === key.peer, listed };
  }

  generationOf(key: FlowKey): bigint | undefined {
    const place = this.#placeOf(key);
    return place?.scope.owned.get(place.ends.local)?.generation;
  }

  /** Visits the sockets that are past their handshake and have not ended. The caller may pause between the steps. */
  scan(visit: (socket: ObservedChange) => void): Iterable<void> {
    const scopes = this.#scopes();
    return this.#kernel.scan((socket: SocketRecord) => {
      const { local } = socket;
      const scope = scopes.find(({ owned }) => owned.has(local));
      const change = scope && observeSocket(socket, scope);
      if (change !== undefined) visit(change);
    });
  }

  removeEntry(entry: ConntrackRecord): void {
    this.#kernel.removeEntry(entry);
  }

  reverseEntry(entry: ConntrackRecord): void {
    this.#kernel.reverseEntry(entry);
  }

  timeouts(): EntryTimeouts {
    return this.#kernel.timeouts();
  }

  processorMs(): number {
    return this.#kernel.processorMs();
  }

  #placeOf({ address, port, peer, peerPort }: FlowKey): Place | undefined {
    for (const scope of this.#scopes())
      for (const [local, owned] of scope.owned)
        if (owned.address === address)
          return { scope, ends: { local, localPort: port, remote: peer, remotePort: peerPort } };
    return undefined;
  }
}

interface Place {
  readonly scope: FlowScope;
  readonly ends: { local: IpAddress; localPort: number; remote: IpAddress; remotePort: number };
}
