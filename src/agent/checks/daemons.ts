/** Finds the programs of this host that make a move unsafe: databases with one writer, and a BGP daemon without sessions. */

import { isDeepStrictEqual } from "node:util";
import { listenersMax } from "../../core/flow/port.ts";
import type { DatabaseReport, NodeStatus } from "../../core/node/status.ts";
import { wildcards } from "../../host/connections/listeners.ts";
import { DatabaseWatch } from "../../host/databases/watch.ts";
import { openConntrack } from "../../host/kernel/conntrack/conntrack.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import { listConnectionsOfPort, openSockDiag } from "../../host/kernel/sockets/sock-diag.ts";
import type { TcpSocket } from "../../host/kernel/sockets/sock-diag-codec.ts";
import { lookUpTcpSockets } from "../../host/kernel/sockets/socket-scan.ts";
import { WorkCost } from "../../runtime/work-cost.ts";
import { shareOf } from "../drain/budget.ts";

type Report = Pick<NodeStatus, "databases" | "bgpSessions">;

const bgpPort = 179;

export class Daemons implements Disposable {
  readonly #resources = new DisposableStack();
  readonly #diag = this.#resources.use(openSockDiag());
  readonly #databases = new DatabaseWatch({ diag: this.#diag, netfilter: this.#resources.use(openConntrack()) });
  readonly #searchCost = new WorkCost();
  #searchDueMs = 0;
  #sessions: readonly TcpSocket[] | undefined;
  #report: Report = {};

  get report(): Report {
    return this.#report;
  }

  /** Returns whether the report has changed. The kernel reads all connections for the sessions, so they are optional. */
  check(nowMs: number, needsSessions: boolean): boolean {
    const before = this.#report;
    if (!needsSessions) this.#sessions = undefined;
    try {
      const sessions = needsSessions && { bgpSessions: this.#countSessions(nowMs) };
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
  #countSessions(nowMs: number): number {
    const before = this.#sessions;
    const remaining: TcpSocket[] = [];
    lookUpTcpSockets(this.#diag, before ?? [], (row) => {
      if (row.state === "ESTABLISHED") remaining.push(row.toSocket());
    });
    const mustSearch = remaining.length !== before?.length || nowMs >= this.#searchDueMs;
    this.#sessions = mustSearch ? this.#searchSessions(nowMs) : remaining;
    return before === undefined ? this.#sessions.length : remaining.length;
  }

  /** The kernel reads all sockets for this. So a busy host notices a new session later than a lost one. */
  #searchSessions(nowMs: number): readonly TcpSocket[] {
    const startMs = performance.now();
    const sessions = listConnectionsOfPort(this.#diag, bgpPort);
    const tookMs = performance.now() - startMs;
    this.#searchDueMs = nowMs + this.#searchCost.periodMs(tookMs, shareOf("sessions", tookMs));
    return sessions;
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
