/** Gives orders about one address, as a patient operator does while parts of the cluster fail. */
import { randomUUID } from "node:crypto";
import { expect } from "vitest";
import { hasEnded, hasReached, type RemapGoal } from "../../../src/core/api/goal.ts";
import { type AddressView, type BatonClient, CallFailed, type Remap } from "../../../src/sdk/client/client.ts";
import { until } from "../../system/lab-fixture.ts";
import type { Move } from "./moves.ts";

const withinMs = 120_000;
/** Refusals that last for a moment after a repair. */
const passing: readonly string[] = ["INSTANCE_DOWN", "GATEWAY_DOWN", "NOT_LEADER", "STORE_UNAVAILABLE", "NODE_TIMEOUT"];

export class Operator {
  readonly #baton: BatonClient;
  readonly #address: string;

  constructor(baton: BatonClient, address: string) {
    this.#baton = baton;
    this.#address = address;
  }

  /** Repeats a call while the cluster can't answer it. */
  async ask<T>(call: (baton: BatonClient) => Promise<T>): Promise<T> {
    const endMs = performance.now() + withinMs;
    const answers: T[] = [];
    await until("an answer of the cluster", 2 * withinMs, async () => {
      try {
        return answers.push(await call(this.#baton)) > 0;
      } catch (error) {
        const isPassing = error instanceof CallFailed && (error.unreachable || passing.includes(error.code));
        if (isPassing && performance.now() < endMs) return false;
        throw error;
      }
    });
    return answers[0] as T;
  }

  async view(): Promise<AddressView> {
    const found = (await this.ask((baton) => baton.listAddresses())).find(({ address }) => address === this.#address);
    if (found === undefined) throw new Error(`the cluster does not list ${this.#address}`);
    return found;
  }

  /** The codes of the refusals that won't pass by themselves. */
  async refusals(target: string, policy: Move["policy"]): Promise<string[]> {
    const { refusals } = await this.ask((baton) => baton.previewRemap({ address: this.#address, target, policy }));
    return refusals.map(({ code }) => code).filter((code) => !passing.includes(code));
  }

  create(target: string, policy: Move["policy"]): Promise<Remap> {
    const request = { address: this.#address, target, policy, idempotencyKey: randomUUID() };
    return this.ask((baton) => baton.createRemap(request));
  }

  /** Waits until all remaps of the address have come this far. Each watch begins with the remap's present state. */
  async untilAll(goal: RemapGoal): Promise<void> {
    const late = async () => (await this.#openRemaps()).filter((remap) => !hasReached(remap, goal));
    for (let remaps = await late(); remaps.length > 0; remaps = await late())
      for (const { id } of remaps) await this.until(id, goal);
  }

  async until(id: string, goal: RemapGoal): Promise<Remap> {
    const signal = AbortSignal.timeout(withinMs);
    try {
      return await this.ask((baton) => baton.waitForRemap(id, goal, { signal }));
    } catch (error) {
      if (!signal.aborted) throw error;
      const { phase, waitingFor, flows, stall } = await this.ask((baton) => baton.getRemap(id));
      const state = JSON.stringify({ phase, waitingFor, flows, stall });
      throw new Error(`remap ${id} of ${this.#address} is not ${goal} after ${withinMs} ms: ${state}`);
    }
  }

  /** A remap of an address without connections. */
  async moveEmpty(target: string, policy: Move["policy"] = {}): Promise<void> {
    const { id } = await this.create(target, { ...policy, lingerMs: 0, udp: quickUdp });
    const { outcome, error } = await this.until(id, "completed");
    expect({ outcome, error }, `remap ${id} of ${this.#address} to ${target}`).toEqual({ outcome: "completed" });
  }

  async #openRemaps(): Promise<Remap[]> {
    const remaps = await this.ask((baton) => baton.listRemaps({ address: this.#address, openOnly: true }));
    return remaps.filter((remap) => !hasEnded(remap));
  }
}

const quickUdp = { idleMs: 1_000, flows: "follow", exceptPorts: [] } as const;
