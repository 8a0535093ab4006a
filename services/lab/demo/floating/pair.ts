/** One pair of the demo with keepalived, and its measuring client. */
import { floatingNumber } from "../../addresses.ts";
import type { OpenLab } from "../../directory.ts";
import { hostOf } from "../../lab.ts";
import { Client } from "../../traffic/driver.ts";
import { clientHost } from "../state.ts";
import { connectionSets, type DemoMove, type MoveOutcome, type Outcome, udpFlows } from "./outcome.ts";

export const address: string = floatingNumber.ipv4;
const intervalMs = 100;
const bytesPerSecond = 50_000;
const visitEveryMs = 50;

export class MeasuredPair implements AsyncDisposable {
  readonly lab: OpenLab;
  readonly #client: Client;
  readonly #moves: MoveOutcome[] = [];

  constructor(lab: OpenLab) {
    this.lab = lab;
    this.#client = new Client(["ip", "netns", "exec", hostOf(lab, clientHost).namespace]);
  }

  /** Opens short connections until {@link finish}. */
  visit(): Promise<void> {
    return this.#client.visit(address, visitEveryMs);
  }

  /** Opens the connections that this move must keep. Those of the kind `echo` stay idle. */
  async open({ from: group }: DemoMove): Promise<void> {
    const common = { group, to: address };
    await this.#client.datagrams({ ...common, count: udpFlows, intervalMs });
    for (const { kind, count } of connectionSets)
      await this.#client.open({ ...common, kind, count, ...(kind !== "echo" && { intervalMs, bytesPerSecond }) });
  }

  /** Ends these connections in order, which only their own server can confirm. */
  async close(move: DemoMove): Promise<void> {
    const [kinds, datagrams] = await Promise.all([
      this.#client.close(move.from),
      this.#client.collect(move.from, { end: true }),
    ]);
    this.#moves.push({ move, kinds, datagrams });
  }

  async finish(): Promise<Outcome> {
    return { moves: this.#moves, visits: await this.#client.rest() };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#client[Symbol.asyncDispose]();
  }
}
