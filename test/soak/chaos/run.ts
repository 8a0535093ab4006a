/** A lab in which the rounds of a chaos plan are played. */
import { expect } from "vitest";
import { outsideEndpoints } from "../../../services/lab/config-files.ts";
import { labAddresses } from "../../../services/lab/foreign/addresses.ts";
import { untilHealthy } from "../../../services/lab/healthy.ts";
import { untilReady } from "../../../services/lab/lab.ts";
import { hostsOf } from "../../../services/lab/plan.ts";
import { BatonClient, type Remap } from "../../../src/sdk/client/client.ts";
import type { LabFixture } from "../../system/lab-fixture.ts";
import { inflict } from "./faults.ts";
import { end, expectSwitch, expectUnharmed, finish, type Mover, prepare, request, settle } from "./mover.ts";
import { Operator } from "./operator.ts";
import type { Fault, Moment, Round } from "./plan.ts";
import type { Site } from "./sites.ts";
import { ChaosTraffic } from "./traffic.ts";

const recoveryMaxMs = 120_000;
const roundMaxMs = 600_000;

export class ChaosRun implements Disposable {
  readonly #fixture: LabFixture;
  readonly #site: Site;
  readonly #baton: BatonClient;
  readonly #movers = new Map<string, Mover>();

  constructor(fixture: LabFixture, site: Site) {
    const { plan, directory } = fixture.lab;
    this.#fixture = fixture;
    this.#site = site;
    this.#baton = new BatonClient(outsideEndpoints(plan, directory), { requestedBy: "chaos" });
    const instances = hostsOf(plan, "instance").map(({ name }) => name);
    for (const { address, client } of site.addresses) {
      const traffic = new ChaosTraffic(fixture.client(client), address);
      this.#movers.set(address, { operator: new Operator(this.#baton, address), traffic, instances });
    }
  }

  /** Adds the site's addresses that the lab does not have. */
  async addAddresses(): Promise<void> {
    const present = labAddresses(this.#fixture.lab.plan).map(({ address }) => address);
    for (const { address, home, edge } of this.#site.addresses)
      if (!present.includes(address)) await this.#baton.addAddress(address, home, undefined, { edge });
  }

  async play({ moves, fault }: Round): Promise<void> {
    const at = (moment: Moment) => (fault?.moment === moment ? fault : undefined);
    const targets = await all(moves.map((move) => prepare(this.#mover(move.address), move)));
    const running = await all(moves.map((move, i) => request(this.#mover(move.address), move, targets[i] ?? "")));
    if (fault?.moment === "drain") await all(running.map(({ operator }) => operator.untilAll("draining")));
    await this.#during(at("request") ?? at("drain"), () => running.map((one) => expectSwitch(one, fault)));
    await all(running.map((one) => expectUnharmed(one, at("request") ?? at("drain"))));
    await this.#during(at("end"), () => running.map(end));
    await all(running.map(finish));
  }

  /** Brings every address home, and ends all connections and remaps. */
  async rest(): Promise<void> {
    await all(this.#site.addresses.map(({ address, home }) => settle(this.#mover(address), home)));
  }

  /** All remaps so far. None has lost a connection or its source. */
  async remaps(): Promise<readonly Remap[]> {
    const remaps = await this.#baton.listRemaps({ limit: Number.MAX_SAFE_INTEGER });
    expect(remaps.filter(({ flows, outcome }) => flows.lost > 0 || outcome === "source-lost")).toEqual([]);
    return remaps;
  }

  [Symbol.dispose](): void {
    this.#baton.close();
  }

  /** Works while the fault happens. Then waits for all services, and fails if one has crashed. */
  async #during(fault: Fault | undefined, work: () => readonly Promise<void>[]): Promise<void> {
    const { lab } = this.#fixture;
    const signal = AbortSignal.timeout(roundMaxMs);
    await all([...work(), ...(fault === undefined ? [] : [inflict(lab, fault, signal)])]);
    if (fault === undefined) return;
    await untilReady(lab, lab.plan.services, signal);
    await untilHealthy(lab, recoveryMaxMs, signal);
  }

  #mover(address: string): Mover {
    const mover = this.#movers.get(address);
    if (mover === undefined) throw new Error(`${address} is not an address of the site ${this.#site.name}`);
    return mover;
  }
}

/** Waits for all, also after a failure, so that no repair starts a service in a lab that is being removed. */
async function all<T>(promises: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(promises);
  return await Promise.all(promises);
}
