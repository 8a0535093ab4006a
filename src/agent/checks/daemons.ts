/** Finds the programs of this host that make a move unsafe: databases with one writer, and a BGP daemon without sessions. */
import { isDeepStrictEqual } from "node:util";
import { type DatabaseReport, listenersMax, type NodeStatus } from "../../core/node/status.ts";
import { wildcards } from "../../host/connections/listeners.ts";
import { DatabaseWatch } from "../../host/databases/watch.ts";
import { openConntrack } from "../../host/kernel/conntrack/conntrack.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import { listConnectionsOfPort, openSockDiag } from "../../host/kernel/sockets/sock-diag.ts";

type Report = Pick<NodeStatus, "databases" | "bgpSessions">;

const bgpPort = 179;

export class Daemons implements Disposable {
  readonly #resources = new DisposableStack();
  readonly #diag = this.#resources.use(openSockDiag());
  readonly #databases = new DatabaseWatch({ diag: this.#diag, netfilter: this.#resources.use(openConntrack()) });
  #sessions: ReadonlySet<bigint> | undefined;
  #report: Report = {};

  get report(): Report {
    return this.#report;
  }

  /** Returns whether the report has changed. The kernel reads all connections for the sessions, so they are optional. */
  check(nowMs: number, needsSessions: boolean): boolean {
    const before = this.#report;
    if (!needsSessions) this.#sessions = undefined;
    try {
      const sessions = needsSessions && { bgpSessions: this.#countSessions() };
      this.#report = { databases: this.#findDatabases(nowMs), ...sessions };
    } catch (error) {
      if (!(error instanceof KernelError)) throw error;
    }
    return !isDeepStrictEqual(before, this.#report);
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  /** A connection counts from its second listing, because a peer that refuses the session closes it at once. */
  #countSessions(): number {
    const cookies = listConnectionsOfPort(this.#diag, bgpPort).map(({ cookie }) => cookie);
    const lasting = cookies.filter((cookie) => this.#sessions?.has(cookie) ?? true);
    this.#sessions = new Set(cookies);
    return lasting.length;
  }

  #findDatabases(nowMs: number): DatabaseReport[] {
    return this.#databases
      .read(nowMs)
      .ports.slice(0, listenersMax)
      .map(({ server, port, family, address }) => ({
        server,
        port: `tcp/${port}`,
        address: address ?? wildcards[family],
      }));
  }
}
