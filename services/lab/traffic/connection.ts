/** One connection of the measuring client. It never reconnects. */
import { connect, type Socket } from "node:net";
import { monotonicMs } from "./clock.ts";
import { type Conversation, converse, rhythmOf } from "./conversation.ts";
import { Ledger } from "./ledger.ts";
import { type ConnectionRecord, type Kind, type OpenCommand, portOf } from "./protocol.ts";

const defaultTimeoutMs = 15_000;
/** Time after the client's FIN within which the server's FIN must arrive. */
const closeTimeoutMs = 15_000;

export class Connection {
  readonly group: string;
  readonly kind: Kind;
  readonly #ledger: Ledger;
  readonly #socket: Socket;
  readonly #conversation: Conversation;
  #deadline: NodeJS.Timeout | undefined;
  #waiting: (() => void)[] = [];

  constructor(id: number, command: OpenCommand, index: number) {
    this.group = command.group;
    this.kind = command.kind;
    this.#ledger = new Ledger(
      { id, group: command.group, kind: command.kind, rhythmMs: rhythmOf(command) },
      monotonicMs(),
    );
    this.#socket = connect({
      host: command.to,
      port: portOf[command.kind],
      noDelay: true,
      ...(command.from === undefined ? {} : { localAddress: command.from }),
      ...(command.fromPort === undefined ? {} : { localPort: command.fromPort + index }),
    });
    this.#conversation = converse(command, this.#socket, this.#ledger);
    const timeoutMs = command.timeoutMs ?? defaultTimeoutMs;
    this.#setDeadline(timeoutMs, "the server did not answer in time");
    this.#listen();
  }

  get settled(): boolean {
    return this.#ledger.state === "open" || this.#ledger.ended;
  }

  get ended(): boolean {
    return this.#ledger.ended;
  }

  /** Resolves when `condition` is true. The condition is evaluated after every change. */
  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  /** Resolves when the answer has arrived or the connection has ended. */
  async ping(): Promise<void> {
    const before = this.record().messages;
    if (this.#ledger.state === "open") this.#conversation.ping?.();
    await this.until(() => this.ended || this.record().messages > before);
  }

  async close(): Promise<void> {
    if (this.#ledger.state === "open") {
      this.#ledger.closing();
      this.#setDeadline(closeTimeoutMs, "no FIN from the server");
      this.#conversation.finish();
    } else if (this.#ledger.state === "connecting") {
      this.#end("closed before the server answered");
    }
    await this.until(() => this.ended);
  }

  reset(): void {
    if (this.ended) return;
    this.#ledger.end(monotonicMs(), undefined);
    this.#socket.resetAndDestroy();
    this.#changed();
  }

  mark(): void {
    this.#ledger.mark();
  }

  record(): ConnectionRecord {
    return this.#ledger.record(monotonicMs());
  }

  #listen(): void {
    const socket = this.#socket;
    socket.on("connect", () => {
      this.#ledger.connected(socket.localPort ?? 0);
      this.#conversation.connected();
    });
    socket.on("data", (piece: Buffer) => {
      const before = this.#ledger.state;
      try {
        this.#conversation.receive(piece);
      } catch (error) {
        this.#end(error instanceof Error ? error.message : String(error));
      }
      if (before === "connecting" && this.#ledger.state === "open") clearTimeout(this.#deadline);
      this.#changed();
    });
    socket.on("error", (error: NodeJS.ErrnoException) => this.#end(reasonOf(error)));
    socket.on("end", () => {
      this.#end(this.#ledger.state === "closing" ? this.#conversation.missing?.() : "ended by the server");
    });
    socket.on("close", () => this.#end(undefined));
  }

  #setDeadline(afterMs: number, failure: string): void {
    clearTimeout(this.#deadline);
    this.#deadline = setTimeout(() => this.#end(failure), afterMs);
  }

  #end(failure: string | undefined): void {
    clearTimeout(this.#deadline);
    if (this.ended) return;
    this.#ledger.end(monotonicMs(), failure);
    if (failure !== undefined) this.#socket.destroy();
    this.#changed();
  }

  #changed(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resolve of waiting) resolve();
  }
}

function reasonOf(error: NodeJS.ErrnoException): string {
  if (error.code === "ECONNRESET" || error.code === "EPIPE") return "reset";
  if (error.code === "ECONNREFUSED") return "refused";
  return error.code ?? error.message;
}
