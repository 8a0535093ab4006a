/** One fault of a disk, of the store or of an autoscaling group, under the load of clients. docs/internals/simulation.md describes it. */
import { ip } from "../../../support/fake-cluster.ts";
import type { EdgeName } from "../layout.ts";
import type { Fail, Scenario, Troubles } from "../run.ts";
import { storageFaults } from "./faults.ts";
import { Judge } from "./judge.ts";
import { groupPrefix, StorageWorld } from "./storage-world.ts";

const bounds = { preparingMs: 10_000, armingMs: 10_000, sourceLostMs: 300_000, failoverLostMs: 5_000 };
/** The time between two clients of each address. The first is busy, and the second quiet. */
const clientPausesMs = [400, 15_000];
const lookMs = 1_000;

export const storage: Scenario = {
  name: "storage",
  worldOf(random) {
    const instances = [1, 2, 3].slice(0, random.pick([2, 2, 3])).map((number) => `${groupPrefix}${number}`);
    const edge = random.pick<EdgeName>(["gateways", "lan", "routed"]);
    const addresses = instances.slice(0, clientPausesMs.length).map((instance, index) => {
      return { address: ip(`203.0.113.${10 + index}`), instance, edge, standbys: instances, group: "" };
    });
    const layout = {
      coordinators: ["c1", "c2", "c3"].slice(0, random.pick([1, 3])),
      gateways: edge === "gateways" ? ["gw1"] : [],
      ...{ instances, addresses, isSecure: true, isOnHost: true },
      ...{ messageMs: random.pick([0.5, 10]), trackerMs: 30, retireMs: 0, bounds },
    };
    return StorageWorld.create(layout, random);
  },
  begin: (world, fail) => new StorageFault(world as StorageWorld, fail),
};

class StorageFault implements Troubles {
  readonly counts: Record<string, number>;
  isCalm = false;
  readonly #world: StorageWorld;
  readonly #fail: Fail;

  constructor(world: StorageWorld, fail: Fail) {
    const { random, clock, layout } = world;
    const judge = new Judge(world, fail);
    this.#world = world;
    this.#fail = fail;
    this.counts = judge.counts;
    const name = random.pick(Object.keys(storageFaults)) as keyof typeof storageFaults;
    judge.count(name);
    const cause = async (): Promise<void> => {
      await storageFaults[name](world, judge);
      this.isCalm = true;
    };
    clock.after(
      random.between(2_000, 8_000),
      () => void cause().catch((error: unknown) => fail("error", String(error))),
    );
    for (const [index, address] of layout.addresses.entries())
      clock.every(clientPausesMs[index] ?? lookMs, () => this.isCalm || judge.connect(address));
    clock.every(lookMs, () => void judge.look());
  }

  async atRest(): Promise<void> {
    const { clock, list } = this.#world;
    await clock.advance(lookMs);
    const note = await clock.finish("a listing", list.note());
    const fault = list.lack(0) ?? (note && `the copy ${note}`);
    if (fault !== undefined) this.#fail("liveness", `the cluster is healthy again, but ${fault}`);
  }
}
