/** Very many IPv4 connections with echo servers. Each port has its own processes, because of the limits of files and of clients' ports. */
import { Actor } from "../kernel/actor.ts";
import type { CrowdCalls } from "./crowd.script.ts";

export const firstPort = 7_100;
const connectionsPerPort = 12_500;

export class Crowd implements AsyncDisposable {
  readonly #processes = new AsyncDisposableStack();
  readonly #clients: Actor<CrowdCalls>[] = [];
  /** The connections of each port. */
  readonly #shares: readonly number[];

  constructor(count: number, perPort: number = connectionsPerPort) {
    this.#shares = Array.from({ length: Math.ceil(count / perPort) }, (_, index) =>
      Math.min(perPort, count - index * perPort),
    );
  }

  /** Returns the process id of each port's server. */
  async serve(namespace: string): Promise<number[]> {
    const pids: number[] = [];
    for (const index of this.#shares.keys())
      pids.push(await (await this.#start(namespace)).call("serve", firstPort + index));
    return pids;
  }

  async open(namespace: string, address: string): Promise<void> {
    for (const [index, count] of this.#shares.entries()) {
      const client = await this.#start(namespace);
      this.#clients.push(client);
      await client.call("open", address, firstPort + index, count);
    }
  }

  clientsOf(port: number): Actor<CrowdCalls> {
    const clients = this.#clients[port - firstPort];
    if (clients === undefined) throw new RangeError(`port ${port} has no clients`);
    return clients;
  }

  async count(what: "alive" | "resets"): Promise<number> {
    let sum = 0;
    for (const client of this.#clients) sum += await client.call(what);
    return sum;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#processes.disposeAsync();
  }

  async #start(name: string): Promise<Actor<CrowdCalls>> {
    return this.#processes.use(await Actor.start<CrowdCalls>({ name }, "../crowd/crowd.script.ts"));
  }
}
