/** Warns of servers with one writer whose clients baton would keep at the old host. */
import type { IpAddress } from "../core/flow/address.ts";
import { intervalsOf } from "../core/flow/port-range.ts";
import {
  type Database,
  type DatabaseSearch,
  databasesAt,
  type HostSockets,
  searchDatabases,
} from "../host/databases/search.ts";
import { DatabaseWatch } from "../host/databases/watch.ts";
import type { FloatingAddress } from "../host/dataplane/floating/layout.ts";
import { isFollowed } from "../host/dataplane/floating/ports.ts";
import type { Clock } from "../runtime/clock.ts";
import type { Logger } from "../runtime/log.ts";

export type DatabaseWarning = Readonly<Database> & {
  readonly address: IpAddress;
  readonly found: string;
  readonly next: string;
};

/** An operator accepts a database by naming its port in `ports`. A range names no port. */
export function databaseWarnings(search: DatabaseSearch, addresses: readonly FloatingAddress[]): DatabaseWarning[] {
  return addresses.flatMap((entry) => {
    const { address, peers, ports = [] } = entry;
    const named = intervalsOf(ports, "tcp").flatMap(({ from, to }) => (from === to ? [from] : []));
    return databasesAt(search, address)
      .filter(({ port }) => isFollowed(entry, "tcp", port) && !named.includes(port))
      .map(({ server, port }) => ({
        address,
        server,
        port,
        found: `${server} listens at tcp/${port} of ${address}: after a move baton keeps its clients at the old primary, where writes fail or are lost`,
        next: `leave the port out on each host; here: baton floating add ${address} --peer ${peers.join(",")}`,
      }));
  });
}

/** Searches this host now. @throws KernelError */
export function findDatabaseWarnings(sockets: HostSockets, addresses: readonly FloatingAddress[]): DatabaseWarning[] {
  return addresses.length === 0 ? [] : databaseWarnings(searchDatabases(sockets), addresses);
}

/** The warnings of a running agent. They don't affect its readiness. */
export class DatabaseWarnings {
  readonly #watch: DatabaseWatch;
  readonly #log: Logger;
  readonly #clock: Clock;
  #current: readonly DatabaseWarning[] = [];
  #hasFailed = false;

  constructor(sockets: HostSockets, log: Logger, clock: Clock) {
    this.#clock = clock;
    this.#watch = new DatabaseWatch(sockets);
    this.#log = log;
  }

  get current(): readonly DatabaseWarning[] {
    return this.#current;
  }

  /** Logs each new warning. After a failure the earlier warnings stay. */
  update(addresses: readonly FloatingAddress[]): void {
    const logged = new Set(this.#current.map(({ found }) => found));
    try {
      this.#current =
        addresses.length === 0 ? [] : databaseWarnings(this.#watch.read(this.#clock.monotonicMs()), addresses);
      this.#hasFailed = false;
    } catch (error) {
      if (!this.#hasFailed) this.#log.warn({ error }, "could not look for databases: trying again");
      this.#hasFailed = true;
    }
    for (const { found, next } of this.#current) if (!logged.has(found)) this.#log.warn({ next }, found);
  }
}
