/** The client's end of the connections that stay idle through a rehearsal's move, and then begin with one kind of packet. */
import { randomUUID } from "node:crypto";
import { connect, type Socket } from "node:net";
import { systemClock } from "../../runtime/clock.ts";
import { intervalMs, type Order, onLines, waitRequest } from "./protocol.ts";
import { type KindResult, type RehearsalEndpoint, untilAnswered } from "./waiting.ts";

const eachKind = 3;

class Waiting implements Disposable {
  readonly token = randomUUID();
  readonly socket: Socket;
  /** The agent's lines, "FIN", and the codes of errors. */
  readonly seen = new Set<string>();

  constructor(place: RehearsalEndpoint) {
    this.socket = connect(place)
      .on("end", () => this.seen.add("FIN"))
      .on("error", (error: NodeJS.ErrnoException) => this.seen.add(error.code ?? error.message));
    onLines(this.socket, (line) => this.seen.size < 100 && this.seen.add(line));
    this.socket.write(`${waitRequest}${this.token}\n`);
  }

  order(order: Order, { token }: Waiting): void {
    this.socket.write(`${order} ${token}\n`);
  }

  [Symbol.dispose](): void {
    this.socket.destroy();
  }
}

/** `orders` is a connection to the same agent that is never idle. */
interface FirstPacket {
  send(idle: Waiting, orders: Waiting): void;
  hasArrived(idle: Waiting, orders: Waiting): boolean;
}

const byServer = (order: Order, sign: string): FirstPacket => ({
  send: (idle, orders) => orders.order(order, idle),
  hasArrived: ({ seen }) => seen.has(sign),
});

const kinds: Readonly<Record<string, FirstPacket>> = {
  "idle, client closes": { send: ({ socket }) => void socket.end(), hasArrived: ({ seen }) => seen.has("FIN") },
  "idle, client resets": {
    send(idle, orders) {
      orders.order("watch", idle);
      idle.socket.resetAndDestroy();
    },
    hasArrived: ({ token }, { seen }) => seen.has(`gone ${token}`),
  },
  "idle, server sends": byServer("send", "data"),
  "idle, server closes": byServer("close", "FIN"),
  "idle, server resets": byServer("reset", "ECONNRESET"),
};

export class FirstPackets implements Disposable {
  readonly #resources = new DisposableStack();
  readonly #orders: Waiting;
  readonly #held: readonly { readonly kind: string; readonly packet: FirstPacket; readonly idle: Waiting }[];

  constructor(place: RehearsalEndpoint) {
    const open = (): Waiting => this.#resources.use(new Waiting(place));
    this.#orders = open();
    this.#resources.use(systemClock.every(intervalMs, () => this.#orders.order("send", this.#orders)));
    this.#held = Object.entries(kinds).flatMap(([kind, packet]) =>
      Array.from({ length: eachKind }, () => ({ kind, packet, idle: open() })),
    );
  }

  /** `unsupported`: the agent sends the request back, as version 0.3.0 does. */
  async begin(signal: AbortSignal): Promise<"ready" | "unsupported" | "silent"> {
    const isOld = (): boolean => this.#orders.seen.has(`${waitRequest}${this.#orders.token}`);
    const isReady = (): boolean => this.#held.every(({ idle }) => idle.seen.has("ready"));
    await untilAnswered(() => isOld() || isReady(), signal);
    if (isOld()) return "unsupported";
    return isReady() ? "ready" : "silent";
  }

  /** Ends the connections, so call it once. */
  async check(signal: AbortSignal): Promise<readonly KindResult[]> {
    const orders = this.#orders;
    const open = this.#held.filter(({ idle }) => idle.socket.readyState === "open");
    for (const { packet, idle } of open) packet.send(idle, orders);
    const isKept = ({ packet, idle }: (typeof open)[number]): boolean => packet.hasArrived(idle, orders);
    await untilAnswered(() => orders.socket.destroyed || open.every(isKept), signal);
    const faultsOf = (one: (typeof open)[number]): string[] => {
      if (!open.includes(one)) return ["ended while it was idle"];
      return isKept(one) ? [] : ["the packet has not arrived"];
    };
    const results = [...Map.groupBy(this.#held, ({ kind }) => kind)].map(([kind, held]) => ({
      kind,
      count: held.length,
      faults: held.flatMap(faultsOf),
    }));
    this.#resources.dispose();
    return results;
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}
