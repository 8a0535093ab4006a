/**
 * UDP flows that send numbered datagrams at an interval and record who answers.
 *
 * The server answers each datagram with its name and the datagram. An answer counts only if it comes from the address
 * and port that the datagram was sent to.
 */
import { createSocket, type Socket } from "node:dgram";
import { setTimeout as delay } from "node:timers/promises";
import { monotonicMs } from "./clock.ts";
import { type DatagramSummary, type DatagramsCommand, ports } from "./protocol.ts";

const mostFlows = 16_384;
/** How long an answer may take. */
const answerTimeoutMs = 3_000;
const pollMs = 10;

class DatagramFlow {
  sent = 0;
  readonly #socket: Socket;
  readonly #to: string;
  readonly #port: number;
  readonly #unanswered = new Map<number, number>();
  readonly servers = new Map<string, number>();
  foreign = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor({ to, from, port = ports.datagrams, intervalMs }: DatagramsCommand) {
    this.#to = to;
    this.#port = port;
    this.#socket = createSocket(to.includes(":") ? "udp6" : "udp4");
    this.#socket.on("message", (message, from) => this.#take(message.toString(), `${from.address} ${from.port}`));
    // An ICMP error does not end the flow. A missing answer counts as lost.
    this.#socket.on("error", () => undefined);
    this.#socket.bind(0, from, () => {
      this.#send();
      this.#timer = setInterval(() => this.#send(), intervalMs);
    });
  }

  get lost(): readonly number[] {
    return [...this.#unanswered.values()];
  }

  async end(): Promise<void> {
    clearInterval(this.#timer);
    const endMs = monotonicMs() + answerTimeoutMs;
    while (this.#unanswered.size > 0 && monotonicMs() < endMs) await delay(pollMs);
    this.#socket.close();
  }

  #send(): void {
    const number = this.sent++;
    this.#unanswered.set(number, monotonicMs());
    this.#socket.send(String(number), this.#port, this.#to);
  }

  #take(text: string, from: string): void {
    const [server = "", number = ""] = text.split(" ");
    if (from !== `${this.#to} ${this.#port}`) this.foreign++;
    else if (this.#unanswered.delete(Number(number))) this.servers.set(server, (this.servers.get(server) ?? 0) + 1);
  }
}

export class Datagrams {
  readonly #groups = new Map<string, Promise<DatagramFlow[]>>();

  /** Begins the flows of a group, one after another. */
  begin(command: DatagramsCommand): void {
    if (command.count > mostFlows) throw new Error(`more than ${mostFlows} UDP flows`);
    const open = async (): Promise<DatagramFlow[]> => {
      const flows: DatagramFlow[] = [];
      for (let index = 0; index < command.count; index++) {
        flows.push(new DatagramFlow(command));
        if (command.apartMs !== undefined) await delay(command.apartMs);
      }
      return flows;
    };
    this.#groups.set(command.group, open());
  }

  /** Ends the flows of a group, and returns what they have seen. */
  async end(group: string): Promise<DatagramSummary> {
    const flows = (await this.#groups.get(group)) ?? [];
    this.#groups.delete(group);
    await Promise.all(flows.map((flow) => flow.end()));
    return summary(flows);
  }

  async report(group: string): Promise<DatagramSummary> {
    return summary((await this.#groups.get(group)) ?? []);
  }
}

function summary(flows: readonly DatagramFlow[]): DatagramSummary {
  const servers: Record<string, number> = {};
  for (const flow of flows) {
    const names = [...flow.servers.keys()].join(", ");
    servers[names] = (servers[names] ?? 0) + 1;
  }
  return {
    flows: flows.length,
    sent: flows.reduce((sum, { sent }) => sum + sent, 0),
    foreign: flows.reduce((sum, { foreign }) => sum + foreign, 0),
    lostAtMs: flows.flatMap(({ lost }) => lost).sort((left, right) => left - right),
    servers,
  };
}
