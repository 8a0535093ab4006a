/** Clients that ask five times a second, reconnect after an error, and count what happens to them. */
import type { Socket } from "node:dgram";
import type { ClientKind, Figures } from "./judgement.ts";
import { askOnce, askOnceByUdp, Connection, openUdp, patienceMs, type Target } from "./sockets.ts";

export const askEveryMs = 200;
/** Without keepalives, a client would wait forever if a host acknowledges its request just before it fails. */
const keepAliveMs = 1_000;
/** More than HAProxy reads of a queued connection, and less than a socket's window. */
const uploadBytes = 40_000;
const queuedMs = 2_500;

type ClientPlace = Pick<Figures, "isKept" | "isAtStandby">;

export abstract class Client implements Disposable {
  protected readonly target: Target;
  /** The name in the last answer. */
  server: string | undefined;
  answeredAtMs = 0;
  protected breaks = 0;
  protected failures = 0;
  #waitingSinceMs: number | undefined;
  #longestWaitMs = 0;
  #earlierBreaks = 0;
  #place = { isKept: false, isAtStandby: false };

  constructor(target: Target) {
    this.target = target;
  }

  get isWaiting(): boolean {
    return this.#waitingSinceMs !== undefined;
  }

  get waitMs(): number {
    return this.#waitingSinceMs === undefined ? 0 : performance.now() - this.#waitingSinceMs;
  }

  /** Called before each event. Returns the time that must pass before the event. */
  prepare(): number {
    return 0;
  }

  /** Begins the figures of an event. */
  begin(place: ClientPlace): void {
    this.#earlierBreaks += this.breaks;
    this.#place = place;
    this.breaks = this.failures = this.#longestWaitMs = 0;
  }

  figures(): Figures {
    const waitMs = Math.round(Math.max(this.#longestWaitMs, this.waitMs));
    return {
      waitMs,
      breaks: this.breaks,
      earlierBreaks: this.#earlierBreaks,
      failures: this.failures,
      ...this.#place,
    };
  }

  tick(): void {
    this.#waitingSinceMs ??= performance.now();
    void this.ask();
  }

  protected answered(server: string): void {
    this.#longestWaitMs = Math.max(this.#longestWaitMs, this.waitMs);
    this.#waitingSinceMs = undefined;
    this.answeredAtMs = performance.now();
    this.server = server;
  }

  protected abstract ask(): void | Promise<void>;
  /** Closes the client's socket. The next tick opens another. */
  abstract [Symbol.dispose](): void;
}

/** Returns the server's name if the answer is useful. */
type Talk = (connection: Connection) => Promise<string | undefined>;

class TcpClient extends Client {
  readonly #talk: Talk;
  readonly #options: { keepAliveMs?: number };
  #connection: Connection | undefined;
  #askedAtMs: number | undefined;
  #hasWorked = false;

  constructor(target: Target, talk: Talk, options: { keepAliveMs?: number } = { keepAliveMs }) {
    super(target);
    this.#talk = talk;
    this.#options = options;
  }

  protected async ask(): Promise<void> {
    if (this.#askedAtMs !== undefined) {
      if (this.#connection?.isConnecting && performance.now() - this.#askedAtMs > patienceMs) this[Symbol.dispose]();
      return;
    }
    this.#askedAtMs = performance.now();
    this.#connection ??= new Connection(this.target, this.#options);
    const server = await this.#talk(this.#connection);
    this.#askedAtMs = undefined;
    if (server !== undefined) {
      this.#hasWorked = true;
      this.answered(server);
    } else if (this.#connection.isClosed) {
      if (this.#hasWorked) this.breaks++;
      this.#hasWorked = false;
      this.#connection = undefined;
    }
  }

  [Symbol.dispose](): void {
    this.#connection?.[Symbol.dispose]();
  }
}

/** Sends from one port, as a VPN does. Its flow breaks when another server answers. */
class UdpClient extends Client {
  #socket: Socket | undefined;

  protected ask(): void {
    this.#socket ??= openUdp(this.target).on("message", (name) => {
      if (this.server !== undefined && this.server !== String(name)) this.breaks++;
      this.answered(String(name));
    });
    this.#socket.send("name", this.target.port, this.target.address, () => undefined);
  }

  [Symbol.dispose](): void {
    this.#socket?.close();
    this.#socket = undefined;
  }
}

/** Opens a flow at every tick, also while earlier ones wait. */
class NewFlows extends Client {
  readonly #askOnce: typeof askOnceByUdp;
  #event = 0;

  constructor(target: Target, ask: typeof askOnceByUdp) {
    super(target);
    this.#askOnce = ask;
  }

  override begin(place: ClientPlace): void {
    super.begin({ ...place, isKept: false });
    this.#event++;
  }

  protected async ask(): Promise<void> {
    const event = this.#event;
    const server = await this.#askOnce(this.target);
    if (server !== undefined) this.answered(server);
    else if (event === this.#event) this.failures++;
  }

  [Symbol.dispose](): void {
    // Each flow closes its own socket within `patienceMs`.
  }
}

/** Waits silently in a proxy's queue during one event. Only a reset harms it. */
class QueuedUpload extends Client {
  #connection: Connection | undefined;

  override prepare(): number {
    this[Symbol.dispose]();
    this.#connection = new Connection(this.target, {});
    void this.#connection.ask("x".repeat(uploadBytes), "\0");
    return queuedMs;
  }

  protected ask(): void {
    this.answered("the queue");
    if (!this.#connection?.isClosed) return;
    this.breaks++;
    this.#connection = undefined;
  }

  [Symbol.dispose](): void {
    this.#connection?.[Symbol.dispose]();
    this.#connection = undefined;
  }
}

/** Also opens a flow that it closes before the answer, so its kernel sends an ICMP error. */
function askHastily(target: Target): Promise<string | undefined> {
  const socket = openUdp(target);
  socket.send("late", target.port, target.address, () => socket.close());
  return askOnceByUdp(target);
}

const streaming = new WeakSet<Connection>();
const readStream: Talk = (connection) => {
  const request = streaming.has(connection) ? "" : "stream\n";
  streaming.add(connection);
  return connection.ask(request);
};

const askPage: Talk = async (connection) => {
  const head = await connection.ask("GET / HTTP/1.1\r\nHost: pair\r\n\r\n", "\r\n\r\n");
  return head?.match(/served-by: (\w+)/)?.[1];
};

const askName: Talk = (connection) => connection.ask("name\n");

export const clientKinds: Readonly<Record<ClientKind, (target: Target, holder: () => string) => Client>> = {
  tcp: (target) => new TcpClient(target, askName),
  pooled: (target) => new TcpClient(target, askName, {}),
  udp: (target) => new UdpClient(target),
  "new-tcp": (target) => new NewFlows(target, askOnce),
  "new-udp": (target) => new NewFlows(target, askOnceByUdp),
  "new-hasty": (target) => new NewFlows(target, askHastily),
  http: (target) => new TcpClient(target, askPage),
  stream: (target) => new TcpClient(target, readStream),
  queued: (target) => new QueuedUpload(target),
  // Only the holder's server gets the new messages.
  subscriber: (target, holder) =>
    new TcpClient(target, async (connection) => ((await askName(connection)) === holder() ? holder() : undefined)),
  session: (target) =>
    new TcpClient(target, async (connection) => {
      const port = await connection.ask("port\n");
      return port === undefined || connection.isClosed ? undefined : await askOnce({ ...target, port: Number(port) });
    }),
  // A write that another host than the holder confirms is lost. Each Redis has its host's name in that of its file.
  writer: (target, holder) =>
    new TcpClient(target, async (connection) => {
      const answer = await connection.ask("INCR orders\r\nCONFIG GET dbfilename\r\n", ".rdb\r\n");
      return answer?.startsWith(":") && answer.endsWith(holder()) ? holder() : undefined;
    }),
};
