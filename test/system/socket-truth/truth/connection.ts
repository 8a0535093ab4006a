/** Both sockets of an established connection. It ends with an entry in the log. */
import type { Ending, Log, LoggedConnection, Traffic } from "./log.ts";
import type { TcpSocket } from "./tcp-socket.ts";
import { holdsWithin, waitFor } from "./waiting.ts";

/** `host`: the socket at the instance, or in its container. */
export type Side = "host" | "peer";
export type Beginning = Pick<LoggedConnection, "life" | "key" | "instance" | "isOutgoing" | "isTranslated" | "opening">;

const otherSide = { host: "peer", peer: "host" } as const;
/** A reset may be lost in a move. After this time, the host sends a byte, which the peer's kernel answers with another. */
const resetMs = 2_000;
const endings: Readonly<Record<string, Ending>> = { ECONNRESET: "reset", EPIPE: "reset", ETIMEDOUT: "timed-out" };

const traffic = (sender: TcpSocket, receiver: TcpSocket): Traffic => ({
  deliveredBytes: receiver.readBytes,
  sentBytes: sender.facts.sentBytes,
  sentSegments: sender.facts.sentSegments,
});

export class Connection {
  readonly host: TcpSocket;
  readonly peer: TcpSocket;
  readonly beginning: Beginning;
  readonly #log: Log;
  #activeMs: number;
  #longestSilenceMs = 0;
  #hasRepeatedFin = (): boolean => false;

  constructor(sockets: Readonly<Record<Side, TcpSocket>>, beginning: Beginning, log: Log) {
    this.host = sockets.host;
    this.peer = sockets.peer;
    this.beginning = beginning;
    this.#log = log;
    this.#activeMs = beginning.opening[0];
  }

  /** Returns when the other side has read and acknowledged the bytes. */
  async send(from: Side, bytes: number): Promise<void> {
    const [sender, receiver] = [this[from], this[otherSide[from]]];
    const wanted = receiver.readBytes + bytes;
    const beganMs = Date.now();
    let left = bytes;
    await waitFor(`${bytes} bytes from the ${from}`, () => {
      if (left > 0) left -= sender.send(left);
      receiver.read();
      this.#expectNoError();
      return receiver.readBytes >= wanted && sender.facts.isAllAcknowledged;
    });
    this.#noteStep(beganMs);
  }

  /** Returns when the other side has read the FIN. */
  async halfClose(side: Side, how: "sendFin" | "close" = "sendFin"): Promise<void> {
    const beganMs = Date.now();
    const { repeatedSegments } = this[side].facts;
    this.#hasRepeatedFin = () => this[side].facts.repeatedSegments > repeatedSegments;
    this[side][how]();
    const other = this[otherSide[side]];
    await waitFor(`the FIN of the ${side}`, () => {
      other.read();
      this.#expectNoError();
      return other.hasReadAll;
    });
    this.#noteStep(beganMs);
  }

  async close(first: Side): Promise<void> {
    await this.halfClose(first);
    await this.endBy(() => this[otherSide[first]].sendFin());
  }

  async reset(by: Side): Promise<void> {
    const fromMs = Date.now();
    this[by].reset();
    if (by === "host") return this.#record(fromMs, "reset");
    if (!(await holdsWithin(resetMs, () => this.host.facts.hasEnded))) this.host.send(1);
    await this.#untilEnded(this.host, fromMs);
  }

  /** Takes the last step, and logs how the socket ends. `witness` is the peer if the host has closed its socket. */
  async endBy(lastStep: () => unknown, witness: Side = "host"): Promise<void> {
    // A drain probes half-closed connections, so one whose peer has given up may have ended in its silence.
    const fromMs = this[witness].facts.hasEnded ? this.#activeMs : Date.now();
    lastStep();
    await this.#untilEnded(this[witness], fromMs);
  }

  async #untilEnded(socket: TcpSocket, fromMs: number): Promise<void> {
    await waitFor("the end of the connection", () => socket.facts.hasEnded);
    const end = socket.error === undefined ? "closed" : endings[socket.error];
    if (end === undefined) throw new Error(`the connection has ended with ${socket.error}`);
    this.host.close();
    this.#record(fromMs, end);
  }

  #record(fromMs: number, end: Ending): void {
    this.#noteStep(fromMs);
    this.#log.connections.push({
      ...this.beginning,
      closing: [fromMs, Date.now()],
      end,
      hasRepeatedFin: this.#hasRepeatedFin(),
      longestSilenceMs: this.#longestSilenceMs,
      inward: traffic(this.peer, this.host),
      outward: traffic(this.host, this.peer),
    });
  }

  #expectNoError(): void {
    for (const side of ["host", "peer"] as const)
      if (this[side].error !== undefined) throw new Error(`the socket of the ${side} has ${this[side].error}`);
  }

  /** The packets of a step may have passed at any time since its beginning, so a silence is never longer than this says. */
  #noteStep(beganMs: number): void {
    this.#longestSilenceMs = Math.max(this.#longestSilenceMs, Date.now() - this.#activeMs);
    this.#activeMs = beganMs;
  }
}
