/** Connections from the outside host to the demo application, which check every byte. */
import { expect, vi } from "vitest";
import { Client } from "../../services/lab/traffic/driver.ts";
import { kinds } from "../../services/lab/traffic/protocol.ts";
import type { StartedBatonCluster } from "../../src/sdk/testing/testing.ts";

export const address = "203.0.113.10";
export const patient = { timeout: 60_000, interval: 100 } as const;
const connectionsPerKind = 2;
const program = "/opt/baton/dist/services/lab/traffic/client.js";

export class Traffic implements AsyncDisposable {
  readonly #client: Client;

  constructor(cluster: StartedBatonCluster) {
    // The shell ignores the paths of this checkout, which the driver appends.
    const id = cluster.getOutsideHost().getId();
    this.#client = new Client(["docker", "exec", "--interactive", id, "sh", "-c", `exec node ${program}`]);
  }

  /** Opens connections of every kind, and expects that `server` answers them. */
  async open(group: string, server: string): Promise<void> {
    const terms = { group, to: address, count: connectionsPerKind, intervalMs: 100, bytesPerSecond: 100_000 };
    for (const kind of kinds) await this.#client.open({ ...terms, kind, timeoutMs: patient.timeout });
    await this.#expectAll(group, "open", server);
  }

  /** Waits until every connection of the group has received more. */
  async expectAlive(group: string, server: string): Promise<void> {
    const progress = async () => (await this.#client.report({ group, records: true })).records;
    const before = await progress();
    await vi.waitFor(async () => {
      const stalled = (await progress()).filter(({ messages }, index) => messages === before[index]?.messages);
      expect(stalled).toEqual([]);
    }, patient);
    await this.#expectAll(group, "open", server);
  }

  async close(group: string, server: string): Promise<void> {
    await this.#client.close(group);
    await this.#expectAll(group, "closed", server);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#client[Symbol.asyncDispose]();
  }

  async #expectAll(group: string, state: "open" | "closed", server: string): Promise<void> {
    const summaries = (await this.#client.report({ group })).kinds;
    expect(summaries.map(({ kind, states, servers, failures }) => ({ kind, states, servers, failures }))).toEqual(
      kinds.map((kind) => ({
        kind,
        states: { [state]: connectionsPerKind },
        servers: { [server]: connectionsPerKind },
        failures: {},
      })),
    );
  }
}

export const connectionsPerGroup = kinds.length * connectionsPerKind;
