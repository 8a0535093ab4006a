/**
 * Introduces quiet TCP connections to the path that they have after a move (SPEC X10).
 *
 * A stateful firewall in front of the new holder picks up a connection from an acknowledgement, but not from a FIN or a reset.
 * A keep-alive packet makes the client send one. A client that has closed the connection meanwhile answers with a reset.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import { hasTrackingEntry, isBalanced } from "../../core/flow/observe.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import { openSockDiag } from "../kernel/sockets/sock-diag.ts";
import type { TcpActivity } from "../kernel/sockets/sock-diag-codec.ts";
import { streamTcpActivity } from "../kernel/sockets/tcp-activity.ts";
import { removeLeftKeepAlives, sendKeepAlives } from "./keep-alives.ts";
import type { TcpConnections } from "./open-connections.ts";

export interface NewPath {
  /** The address that the connections have at this host. */
  readonly own: IpAddress;
  /** Changes whenever the path does. */
  readonly key: string;
  /** Replies may take another way. Linux forgets a connection after five minutes if it has seen only one direction. */
  readonly isOneWay?: boolean;
  connections(): Promise<TcpConnections>;
}

export interface IntroductionsParts {
  readonly clock: Clock;
  readonly log: Logger;
}

/** The pause before each round. A round leaves out the sockets whose clients were heard on the new path. */
const pausesMs = [500, 1_500, 4_000, 8_000, 16_000] as const;
/** The kernel does not show whether the client of a translated connection has answered. */
const translatedRounds = 2;
/** A round leaves out the sockets that were heard in the second half of this time. */
const renewalMs = 180_000;

interface Progress {
  path: NewPath;
  readonly ended: AbortController;
  readonly sinceMs: number;
  rounds: number;
  dueMs: number;
}

export class Introductions implements Disposable {
  readonly #parts: IntroductionsParts;
  readonly #paths = new Map<string, Progress>();
  /** One round runs at a time, so the limit of the rate holds for all addresses together. */
  #running: Promise<void> | undefined;

  constructor(parts: IntroductionsParts) {
    this.#parts = parts;
    removeLeftKeepAlives();
  }

  /** Takes the complete list. Known paths keep their progress. */
  set(paths: readonly NewPath[]): void {
    const wanted = new Map(paths.map((path) => [`${path.own} ${path.key}`, path]));
    for (const [name, { ended }] of this.#paths) {
      if (wanted.has(name)) continue;
      ended.abort(new Error("the path has changed"));
      this.#paths.delete(name);
    }
    const sinceMs = this.#parts.clock.monotonicMs();
    for (const [name, path] of wanted) {
      const known = this.#paths.get(name);
      if (known !== undefined) known.path = path;
      else
        this.#paths.set(name, { path, ended: new AbortController(), sinceMs, rounds: 0, dueMs: sinceMs + pausesMs[0] });
    }
    this.tick();
  }

  /** Starts the rounds that are due. */
  tick(): void {
    if (this.#paths.size === 0) return;
    this.#running ??= this.#runDue().finally(() => {
      this.#running = undefined;
    });
  }

  [Symbol.dispose](): void {
    this.set([]);
  }

  async #runDue(): Promise<void> {
    const { clock, log } = this.#parts;
    for (const progress of this.#paths.values()) {
      if (clock.monotonicMs() < progress.dueMs) continue;
      const { path, ended } = progress;
      try {
        await sendKeepAlives(path.own, await this.#quiet(progress), { clock, signal: ended.signal });
      } catch (error) {
        if (!ended.signal.aborted)
          log.warn(
            { error, address: path.own },
            "could not send keep-alive packets, so a firewall may drop the end of idle connections",
          );
      }
      const laterMs = path.isOneWay ? renewalMs : Number.POSITIVE_INFINITY;
      progress.dueMs = clock.monotonicMs() + (pausesMs[++progress.rounds] ?? laterMs);
    }
  }

  /** Closing sockets come first, because somebody already waits for them. */
  async #quiet({ path, sinceMs, rounds, ended: { signal } }: Progress): Promise<TcpConnections> {
    const { sockets, translated } = await path.connections();
    const quietMs = Math.min(this.#parts.clock.monotonicMs() - sinceMs, renewalMs / 2);
    const heard = new Set<bigint>();
    const note = (activity: TcpActivity | undefined): void => {
      if (activity !== undefined && activity.idleMs < quietMs) heard.add(activity.cookie);
    };
    using diag = openSockDiag();
    if (sockets.length > 0)
      await eachInSlices(streamTcpActivity(diag, path.own), note, { sliceMs: 4, itemsPerLook: 32, signal });
    const isOpening = (state: string | undefined): boolean => state?.startsWith("SYN_") === true;
    // The real server of IPVS may reply past this host, or have the address itself.
    const ofNat = translated.filter((record) => hasTrackingEntry(record) && !isBalanced(record));
    return {
      sockets: sockets
        .filter(({ cookie, state, local, remote }) => !heard.has(cookie) && !isOpening(state) && remote !== local)
        .sort((one, other) => Number(one.state === "ESTABLISHED") - Number(other.state === "ESTABLISHED")),
      translated: rounds < translatedRounds ? ofNat.filter(({ tcpState }) => !isOpening(tcpState)) : [],
    };
  }
}
