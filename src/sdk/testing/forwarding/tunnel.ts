/**
 * Carries many flows through one pair of streams, as lines of JSON. A published port of Docker would not do: Docker's proxy turns
 * a reset into an orderly end, as SSH does.
 */
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";

export interface Destination {
  readonly protocol: "tcp" | "udp";
  readonly address: string;
  readonly port: number;
}

export type Message =
  | { readonly type: "open"; readonly to: Destination }
  | { readonly type: "data"; readonly base64: string }
  /** The sender of this message has written so many bytes to its socket. */
  | { readonly type: "written"; readonly bytes: number }
  | { readonly type: "connected" | "end" | "reset" };

/** One flow at one side of a tunnel. */
export interface Flow {
  send(message: Message): void;
  /** Drops the datagram if the tunnel is congested. */
  sendDatagram(datagram: Buffer): void;
  /** Later messages of the other side are ignored. */
  release(): void;
}

export type Receiver = (message: Message) => void;

const datagramQueueBytesMax = 4 * 2 ** 20;

/** Only one side opens flows, and the other has `accept`. When the tunnel ends, each flow receives a reset. */
export class Tunnel implements Disposable {
  readonly #output: Writable;
  readonly #receivers = new Map<number, Receiver>();
  #lastId = 0;
  #hasEnded = false;

  constructor(input: Readable, output: Writable, accept?: (flow: Flow, to: Destination) => Receiver) {
    const end = (): void => this[Symbol.dispose]();
    this.#output = output.on("error", end);
    createInterface({ input })
      .on("error", end)
      .on("close", end)
      .on("line", (line) => {
        // The other side was killed in the middle of a line.
        if (!line.endsWith("}]")) return;
        const [id, message] = JSON.parse(line) as [number, Message];
        if (message.type !== "open") this.#receivers.get(id)?.(message);
        else if (accept !== undefined) this.#receivers.set(id, accept(this.#flow(id), message.to));
      });
  }

  open(to: Destination, attach: (flow: Flow) => Receiver): Flow {
    const id = ++this.#lastId;
    const flow = this.#flow(id);
    const receive = attach(flow);
    this.#receivers.set(id, receive);
    flow.send({ type: "open", to });
    if (this.#hasEnded) receive({ type: "reset" });
    return flow;
  }

  [Symbol.dispose](): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    for (const receive of this.#receivers.values()) receive({ type: "reset" });
    this.#receivers.clear();
    this.#output.end();
  }

  #flow(id: number): Flow {
    const send = (message: Message): void => {
      if (!this.#hasEnded) this.#output.write(`${JSON.stringify([id, message])}\n`);
    };
    return {
      send,
      sendDatagram: (datagram) => {
        if (this.#output.writableLength < datagramQueueBytesMax)
          send({ type: "data", base64: datagram.toString("base64") });
      },
      release: () => void this.#receivers.delete(id),
    };
  }
}
