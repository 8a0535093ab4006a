/** Repeats the search for databases only when its result may have changed. */
import { rulesetGeneration } from "../kernel/nftables/forward-filters.ts";
import { listTcpListeners } from "../kernel/sockets/sock-diag.ts";
import { type DatabaseSearch, type HostSockets, searchDatabases } from "./search.ts";

/** Time between two searches for servers behind published ports, whose listeners the host does not list. */
const containersIntervalMs = 60_000;

export class DatabaseWatch {
  readonly #sockets: HostSockets;
  #last: { search: DatabaseSearch; listeners: string; generation: number | undefined; atMs: number } | undefined;

  constructor(sockets: HostSockets) {
    this.#sockets = sockets;
  }

  /** @throws KernelError */
  read(nowMs: number): DatabaseSearch {
    const listeners = String(listTcpListeners(this.#sockets.diag).map(({ inode }) => inode));
    const generation = rulesetGeneration(this.#sockets.netfilter);
    if (this.#last?.listeners === listeners) {
      const mayHaveContainers = this.#last.search.hasPublishedPorts || generation !== this.#last.generation;
      if (!mayHaveContainers || nowMs - this.#last.atMs < containersIntervalMs) return this.#last.search;
    }
    this.#last = { search: searchDatabases(this.#sockets), listeners, generation, atMs: nowMs };
    return this.#last.search;
  }
}
