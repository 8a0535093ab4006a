/** Sockets of this process in other network namespaces, so that clients need no processes of their own. */
import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { connect, isIP, type Socket } from "node:net";
import { within } from "../bench/cost/system-calls.ts";

export interface Target {
  readonly namespace: string;
  readonly address: string;
  readonly port: number;
  readonly source?: string | undefined;
}

/** Node.js opens a socket when the look-up ends. The look-ups here end at once, while the thread is in the namespace. */
export function openUdp({ namespace, address }: Target): UdpSocket {
  const family = isIP(address);
  const socket = createSocket({
    type: family === 4 ? "udp4" : "udp6",
    lookup: (name, _, done) => done(null, name, family),
  });
  return within(namespace, () => socket.bind({ port: 0, exclusive: true }));
}

const sourcePorts = { first: 32_768, count: 28_000 };
let opened = 0;

/**
 * The kernel may choose a port again whose socket is left at an old holder. That client would hang in one pair only.
 * All pairs count together: they share /proc, where an agent finds its container's sockets by their addresses and ports.
 */
function nextPort(): number {
  return sourcePorts.first + (opened++ % sourcePorts.count);
}

export class Connection implements Disposable {
  readonly #socket: Socket;
  readonly #chunks: AsyncIterator<string>;
  readonly #limit: NodeJS.Timeout | undefined;

  constructor({ namespace, address, port, source }: Target, options: { lifeMs?: number; keepAliveMs?: number }) {
    this.#socket = within(namespace, () =>
      connect({
        host: "pair.invalid",
        port,
        localAddress: source,
        localPort: nextPort(),
        autoSelectFamily: false,
        lookup: (_name, _options, done) => done(null, address, isIP(address)),
        keepAlive: options.keepAliveMs !== undefined,
        keepAliveInitialDelay: options.keepAliveMs,
      }),
    );
    this.#socket.setEncoding("utf8").on("error", () => this[Symbol.dispose]());
    this.#chunks = this.#socket[Symbol.asyncIterator]();
    if (options.lifeMs !== undefined) this.#limit = setTimeout(() => this[Symbol.dispose](), options.lifeMs);
  }

  get isConnecting(): boolean {
    return this.#socket.connecting;
  }

  connected(): Promise<boolean> {
    return new Promise((resolve) =>
      this.#socket.once("connect", () => resolve(true)).once("close", () => resolve(false)),
    );
  }

  get isClosed(): boolean {
    return this.#socket.destroyed;
  }

  /** Returns the answer up to `end`, or undefined if the connection ends first. */
  async ask(request: string, end = "\n"): Promise<string | undefined> {
    this.#socket.write(request);
    let text = "";
    while (!text.includes(end)) {
      const chunk = await this.#chunks.next().catch(() => undefined);
      if (chunk === undefined || chunk.done) return void this[Symbol.dispose]();
      text += chunk.value;
    }
    return text.slice(0, text.indexOf(end));
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#limit);
    this.#socket.destroy();
  }
}

export const patienceMs = 2_000;

export async function isListening(target: Target): Promise<boolean> {
  using connection = new Connection(target, { lifeMs: patienceMs });
  return await connection.connected();
}

export async function askOnce(target: Target, request = "name\n"): Promise<string | undefined> {
  using connection = new Connection(target, { lifeMs: patienceMs });
  return await connection.ask(request);
}

export async function askOnceByUdp(target: Target): Promise<string | undefined> {
  await using socket = openUdp(target);
  const { promise, resolve } = Promise.withResolvers<string | undefined>();
  // After a delay of this process, timers run before the answers that have arrived are read.
  using _limit = setTimeout(() => setImmediate(resolve, undefined), patienceMs);
  socket.once("message", (name) => resolve(String(name))).send("name", target.port, target.address, () => undefined);
  return await promise;
}
