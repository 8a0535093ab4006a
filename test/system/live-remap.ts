/** What the suites of remaps with live connections have in common: the connections, and what must hold for them. */

import { expect } from "vitest";
import { fabricPrefixes } from "../../services/lab/addresses.ts";
import { readCardWatch, startCardWatch } from "../../services/lab/demo/watch.ts";
import type { Client } from "../../services/lab/traffic/driver.ts";
import type { KindSummary, Visit } from "../../services/lab/traffic/protocol.ts";
import { none } from "../support/none.ts";
import { Capture } from "./capture.ts";
import { type KernelState, kernelState, setEntries } from "./kernel-state.ts";
import { type LabFixture, publicAddress } from "./lab-fixture.ts";

const instances = ["vm-a", "vm-b"] as const;

/** Opens connections of every kind. Those of the group `fin` stay silent until they are closed. */
export async function openEveryKind(client: Client, heavy: Client, echoes: number, to = publicAddress): Promise<void> {
  await client.open({ group: "old", kind: "echo", to, count: echoes });
  await client.open({ group: "old", kind: "push", to, count: 20, intervalMs: 20 });
  await client.open({ group: "old", kind: "websocket", to, count: 20, intervalMs: 20 });
  await client.open({ group: "fin", kind: "echo", to, count: 20 });
  await heavy.open({ group: "old", kind: "download", to, count: 3 });
  await heavy.open({ group: "old", kind: "upload", to, count: 2 });
}

export function expectWhole(kind: KindSummary, state: "open" | "closed", server: string): void {
  expect(kind).toMatchObject({ states: { [state]: kind.count }, servers: { [server]: kind.count }, failures: none });
}

/**
 * No visit may fail, and none that began after the flip may reach the source.
 *
 * TCP repeats a lost first packet after a second, so the target may serve a visit that began before the flip.
 * @param flipMs time between the first and the last gateway's flip
 */
export function expectFlipped(visits: readonly Visit[], flipMs = 0): void {
  expect(visits.filter((visit) => visit.failure !== undefined)).toEqual([]);
  expect(visits.some(({ server }) => server === "vm-a")).toBe(true);
  const answeredMs = visits.filter(({ server }) => server === "vm-b").map(({ atMs, tookMs }) => atMs + tookMs);
  expect(answeredMs).not.toEqual([]);
  const flippedMs = Math.min(...answeredMs) + flipMs;
  expect(visits.filter(({ atMs, server }) => atMs > flippedMs && server !== "vm-b")).toEqual([]);
}

/** Packets that a client must never get: with a private source, or a reset. */
export class UnwantedPackets implements AsyncDisposable {
  readonly #fixture: LabFixture;
  readonly #leaks: Capture;

  private constructor(fixture: LabFixture, leaks: Capture) {
    this.#fixture = fixture;
    this.#leaks = leaks;
  }

  static async watch(fixture: LabFixture): Promise<UnwantedPackets> {
    for (const fabric of fabricPrefixes) await startCardWatch(fixture.namespace("client1"), fabric);
    const leaks = await Capture.start(fixture, "client1", "eth0", "src net 10.77.0.0/24 or src net fd77::/64");
    return new UnwantedPackets(fixture, leaks);
  }

  async expectNone(): Promise<void> {
    expect(await readCardWatch(this.#fixture.namespace("client1"))).toEqual({ privateSource: 0, resets: 0 });
    expect(await this.#leaks.packets()).toEqual([]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#leaks[Symbol.asyncDispose]();
  }
}

/** The kernels of both instances as they were before the first remap. */
export class OriginalKernels {
  readonly #fixture: LabFixture;
  readonly #states: ReadonlyMap<string, KernelState>;

  private constructor(fixture: LabFixture, states: ReadonlyMap<string, KernelState>) {
    this.#fixture = fixture;
    this.#states = states;
  }

  static async read(fixture: LabFixture): Promise<OriginalKernels> {
    const states = new Map<string, KernelState>();
    for (const host of instances) states.set(host, await kernelState(fixture, host));
    return new OriginalKernels(fixture, states);
  }

  /** Nothing of a channel is left. Tables of nftables may differ, because the address has moved. */
  async expectNoChannel(): Promise<void> {
    for (const host of instances) {
      const [then, now] = [this.#states.get(host), await kernelState(this.#fixture, host)];
      for (const part of ["rules", "routes", "links", "sysctls"] as const) expect(now[part], host).toBe(then?.[part]);
      expect([...(await setEntries(this.#fixture, host)).values()].filter((entries) => entries > 0)).toEqual([]);
    }
  }

  async expectRestored(): Promise<void> {
    for (const host of instances) expect(await kernelState(this.#fixture, host), host).toEqual(this.#states.get(host));
  }
}
