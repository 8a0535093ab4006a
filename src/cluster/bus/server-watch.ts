/**
 * Leaves a NATS server that answers pings and does not do its work, such as one that has lost the other servers.
 *
 * A request that is late or refused starts a probe. If the server fails it, the other servers get the same probe, each over a
 * short connection of its own. The client moves only to one that passes. So it stays during an election, and while no server has
 * a majority.
 */
import type { ConnectionOptions, Msg, NatsConnection } from "nats";
import { backoffBoundMs, sleep } from "../../runtime/retry.ts";
import { connectToNats, liveOptions, presentServer } from "./nats-internals.ts";
import { isLeaderless, passesProbe, streamOfRequest } from "./server-probe.ts";

export interface WatchParts {
  readonly connection: NatsConnection;
  /** The options with which the connection was made. */
  readonly options: ConnectionOptions;
  /** All known servers, best first. */
  servers(): readonly string[];
  /** The client's next attempt to connect must go to this server. */
  prefer(server: string): void;
  /** Interval of probes without a cause. A client that only reads needs them, because it makes no requests. */
  readonly routineMs?: number | undefined;
}

/** A request without an answer after this time is late. */
const lateMs = 1_000;
const pauseMs = 1_000;
/** Longest pause between two searches for another server. The pause doubles, and a random part keeps the clients apart. */
const searchPauseMaxMs = 8_000;
/** Servers that are probed in one round. */
const othersMax = 4;
const trialTimeoutMs = 2_000;

export class ServerWatch {
  readonly #parts: WatchParts;
  readonly #closed = new AbortController();
  readonly #request: NatsConnection["request"];
  /** The streams that late or refused requests have concerned since the last probe that passed. */
  readonly #streams = new Set<string>();
  #isProbing = false;
  #isFailing = false;

  constructor(parts: WatchParts) {
    const { connection, routineMs } = parts;
    this.#parts = parts;
    this.#request = connection.request.bind(connection);
    // The client's JetStream functions make their requests through this method too.
    connection.request = (subject, ...rest) => this.#observe(subject, this.#request(subject, ...rest));
    const routine = routineMs === undefined ? undefined : setInterval(() => this.#suspect(), routineMs).unref();
    void connection.closed().then(() => {
      clearInterval(routine);
      this.#closed.abort();
    });
  }

  /** The server has failed the last probe. */
  get isFailing(): boolean {
    return this.#isFailing;
  }

  #observe(subject: string, reply: Promise<Msg>): Promise<Msg> {
    if (this.#parts.connection.info?.cluster === undefined) return reply;
    const suspect = (): void => this.#suspect(streamOfRequest(subject));
    const timer = setTimeout(suspect, lateMs).unref();
    const judge = (isRefused: boolean): void => {
      clearTimeout(timer);
      if (isRefused) suspect();
    };
    reply.then(
      (answer) => judge(isLeaderless(answer)),
      () => judge(true),
    );
    return reply;
  }

  #suspect(stream?: string): void {
    if (stream !== undefined) this.#streams.add(stream);
    if (this.#isProbing || this.#closed.signal.aborted || this.#parts.connection.info?.cluster === undefined) return;
    this.#isProbing = true;
    // It rejects only when the connection is closed.
    this.#probeUntilWell().catch(() => undefined);
  }

  async #probeUntilWell(): Promise<void> {
    let searchAtMs = 0;
    let searches = 0;
    while (!(await this.#passes())) {
      this.#isFailing = true;
      if (performance.now() >= searchAtMs) {
        if (await this.#leave()) break;
        searchAtMs = performance.now() + Math.random() * backoffBoundMs(++searches, pauseMs, searchPauseMaxMs);
      }
      await sleep(pauseMs, this.#closed.signal);
    }
    this.#isFailing = false;
    this.#streams.clear();
    await sleep(pauseMs, this.#closed.signal);
    this.#isProbing = false;
  }

  #passes(): Promise<boolean> {
    return passesProbe({ request: this.#request }, [...this.#streams]);
  }

  /** Returns false if no server passes. */
  async #leave(): Promise<boolean> {
    const { connection, options, prefer } = this.#parts;
    if (options.reconnect === false) return false;
    const present = connection.info?.server_id;
    // Without a connection, the client tries the other servers anyway.
    const better = present === undefined ? undefined : await this.#findWorking(present);
    if (better === undefined) return false;
    // An election may have ended between the two probes.
    if ((await this.#passes()) || connection.info?.server_id !== present) return true;
    prefer(better);
    await connection.reconnect();
    return true;
  }

  async #findWorking(present: string): Promise<string | undefined> {
    const { connection, options, servers } = this.#parts;
    const others = servers().filter((server) => server !== presentServer(connection));
    const { tls } = liveOptions(connection);
    const once = {
      ...options,
      ...(tls && { tls }),
      reconnect: false,
      waitOnFirstConnect: false,
      timeout: trialTimeoutMs,
    };
    for (const server of others.slice(0, othersMax)) {
      this.#closed.signal.throwIfAborted();
      const trial = await connectToNats({ ...once, servers: server }).catch(() => undefined);
      if (trial === undefined) continue;
      // One server may be known by two names.
      const passes = trial.info?.server_id !== present && (await passesProbe(trial, [...this.#streams]));
      await trial.close();
      if (passes) return server;
    }
    return undefined;
  }
}
