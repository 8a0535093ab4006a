/** Each service is stopped, killed, paused and cut off while a remap drains. No connection may break. */
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { BatonCluster, type Machine, type StartedBatonCluster } from "../../../src/sdk/testing/testing.ts";
import { isFull } from "../../soak/extent.ts";
import { image, leftovers } from "../docker.ts";
import { address, patient, Traffic } from "../traffic.ts";

/** Begins the fault, and returns what ends it. */
type Fault = (machine: Machine, cluster: StartedBatonCluster) => Promise<() => Promise<void>>;

const faults: Readonly<Record<string, Fault>> = {
  stopped: async (machine, cluster) => {
    const exitCode = await machine.stop();
    // Some versions of nats-server exit with 1 after SIGTERM.
    if (machine.service !== "nats") expect(exitCode).toBe(0);
    await expect(cluster.waitUntilReady()).rejects.toThrow(`the service of ${machine.name} is exited`);
    return () => machine.start();
  },
  killed: async (machine) => {
    await machine.kill();
    return () => machine.start();
  },
  paused: async (machine) => {
    await machine.pause();
    return () => machine.unpause();
  },
  // Clients' packets travel between the gateway and the instances, so these keep reaching each other.
  "cut off": async ({ name }, cluster) => {
    const control = cluster.getMachines().filter(({ service }) => service !== "agent" && service !== "gateway");
    const isControl = control.some((machine) => machine.name === name);
    const cut = await cluster.partition([name], isControl ? undefined : control.map((machine) => machine.name));
    return () => cut.heal();
  },
};

const machines = ["nats-1", "tracker-1", "coordinator-1", "gateway-1", "vm-b"];

describe("a draining remap in containers", () => {
  let cluster: StartedBatonCluster;
  let traffic: Traffic;
  let remapId: string;

  /** Whether the rest of the cluster has noticed that the machine's service is gone. */
  async function isMissed({ name, service }: Machine): Promise<boolean> {
    const client = cluster.getClient();
    if (service === "nats") return (await cluster.getMachine("coordinator-1").exec("baton-health")).exitCode !== 0;
    if (service === "agent") return !(await client.listInstances()).some((one) => one.name === name && one.connected);
    if (service === "gateway") return !(await client.listGateways()).some(({ connected }) => connected);
    return !(await client.listMembers()).some((member) => member.name === name && member.state === "alive");
  }

  beforeAll(async () => {
    cluster = await new BatonCluster(image)
      .withTrackers(2)
      .withCoordinators(2)
      .withAddress(address, "vm-a")
      .withDemoApplication()
      .start();
    traffic = new Traffic(cluster);
    await traffic.open("old", "vm-a");
    remapId = (await cluster.remap(address, "vm-b", { policy: { lingerMs: 200 } })).id;
  });

  afterAll(async () => {
    await traffic?.[Symbol.asyncDispose]();
    await cluster?.stop();
    expect(await leftovers()).toEqual([]);
  });

  describe.each(machines)("while %s", (name) => {
    // The usual soak gives each machine one fault that ends its process, and one that does not.
    const own = Object.entries(faults).filter((_, index) => isFull || (index + machines.indexOf(name)) % 2 === 0);
    it.each(own)("is %s keeps old connections and takes new ones", async (how, begin) => {
      const machine = cluster.getMachine(name);
      const end = await begin(machine, cluster);
      try {
        await vi.waitFor(async () => expect(await isMissed(machine)).toBe(true), patient);
        await traffic.expectAlive("old", "vm-a");
        await traffic.open(`${name} ${how}`, "vm-b");
      } finally {
        await end();
      }
      await cluster.waitUntilReady();
      await traffic.close(`${name} ${how}`, "vm-b");
    });
  });

  it("completes afterwards, and the address can move back", async () => {
    await traffic.close("old", "vm-a");
    expect(await cluster.getClient().waitForRemap(remapId)).toMatchObject({ outcome: "completed", flows: { lost: 0 } });
    await traffic.open("last", "vm-b");
    await cluster.waitUntilReady();
    await cluster.remap(address, "vm-a");
    await traffic.expectAlive("last", "vm-b");
  });
});
