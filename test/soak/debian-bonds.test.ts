/**
 * Bonds and VLANs on Debian 12's own kernel, with failovers during drains. It needs what test/soak/debian.test.ts needs. Each
 * test continues the one before.
 */
import { beforeAll, describe, expect, it, vi } from "vitest";
import type { RemapJson } from "../../services/lab/demo/baton.ts";
import { families, instances } from "../system/dual-lab.ts";
import { addressesOf } from "../system/lab-fixture.ts";
import { bridgeFiltering, endDrains, intoBridge, moveAddresses, Streams } from "../system/link-changes.ts";
import { explainFailures } from "./debian/journal.ts";
import { LabMachine } from "./debian/lab-machine.ts";
import { stepMs } from "./debian/machine.ts";
import { installedSystem, packageUnderTest } from "./debian/system.ts";

vi.setConfig({ testTimeout: stepMs, hookTimeout: 3 * stepMs });

const pace = { intervalMs: 500, bytesPerSecond: 15_000, withinMs: 120_000 };
/** The addresses of vm-a are on its bond, those of vm-b on a VLAN of its bond. */
const deviceOf = { "vm-a": "bond0", "vm-b": "bond0.7" } as const;
type Instance = keyof typeof deviceOf;

/** The host's cable leads to a switch in a namespace, which has two cables to the host. The switch of vm-b tags the frames. */
function bondScript(host: Instance): string {
  const atSwitch = `ip -n switch-${host}`;
  const tags = `${atSwitch} link add trunk up mtu 1600 type bridge mcast_snooping 0
${atSwitch} link add link trunk name trunk.7 up master access type vlan id 7
ip link add link bond0 name bond0.7 type vlan id 7`;
  const cables = [1, 2].map(
    (n) => `ip link add nic${n} mtu 1600 type veth peer name port${n} mtu 1600 netns switch-${host}
${atSwitch} link set port${n} up master ${host === "vm-b" ? "trunk" : "access"}
ip link set nic${n} master bond0`,
  );
  return `ip link add bond0 up mtu 1600 type bond mode active-backup fail_over_mac active miimon 100
${atSwitch} link add access up mtu 1600 type bridge mcast_snooping 0
${host === "vm-b" ? tags : ""}
${cables.join("\n")}
${moveAddresses("eth0", deviceOf[host], `ip link set eth0 netns switch-${host}`)}
${atSwitch} link set eth0 up master access`;
}

let lab: LabMachine;

beforeAll(async () => {
  using built = await packageUnderTest();
  lab = await LabMachine.start(await installedSystem("bookworm", built.file), "client2", instances);
  await lab.machine.run("modprobe --all ipip ip_gre ip6_tunnel ip6_gre");
  for (const host of instances) {
    await lab.machine.run(`ip netns add switch-${host}`);
    await lab.runAt(host, bondScript(host));
    await lab.startInstance(host);
  }
  for (const host of instances) await lab.untilReady(host);
  return () => lab[Symbol.asyncDispose]();
});
explainFailures(() => lab.machine);

/** Pulls the active cable until the device of the addresses has the link-layer address of the other one. */
async function failOver(host: Instance): Promise<void> {
  await lab.runAt(
    host,
    `port=port$(tr -d nic </sys/class/net/bond0/bonding/active_slave)
before=$(cat /sys/class/net/${deviceOf[host]}/address)
ip -n switch-${host} link set $port down
while [ "$(cat /sys/class/net/${deviceOf[host]}/address)" = "$before" ]; do sleep 0.1; done
ip -n switch-${host} link set $port up`,
  );
}

describe("on Debian 12, between a bond and a VLAN on a bond", () => {
  let [source, target]: [Instance, Instance] = ["vm-b", "vm-a"];

  /** Moves both addresses to the other instance, and runs `during` while they drain. */
  async function drain(kind: string, during: (old: Streams, remaps: RemapJson[]) => Promise<void>): Promise<void> {
    [source, target] = [target, source];
    const old = await Streams.open(lab.client, `${kind} ${source}`, source, pace);
    const remaps = await Promise.all(
      families.map((family) => lab.remap(addressesOf[family].publicAddress, target, "--channel", kind)),
    );
    await during(old, remaps);
    await old.close();
    await endDrains(lab.fixture, remaps, pace.withinMs);
  }

  it("a direct channel follows a failover at the source and one at the target (D38)", () =>
    drain("direct", async (old, remaps) => {
      for (const host of [source, target]) {
        await failOver(host);
        await old.expectProgress();
      }
      for (const { id } of remaps) expect((await lab.fixture.show(id)).channel).toMatchObject({ fastPath: true });
    }));

  it.each(["gre", "ipip", "wireguard"])("%s follows failovers, and an MTU that falls at the source (D38)", (kind) =>
    drain(kind, async (old) => {
      for (const host of instances) await failOver(host);
      await lab.runAt(source, `ip link set ${deviceOf[source]} mtu 1500`);
      await expect
        .poll(() => lab.runAt(target, "ip route show table all"), { timeout: pace.withinMs })
        .toMatch(/mtu 14/);
      await old.expectProgress();
      await lab.runAt(source, `ip link set ${deviceOf[source]} mtu 1600`);
    }),
  );

  it("a direct channel follows the target's addresses onto a bridge that passes packets to the firewall (D38)", () =>
    drain("direct", async (old) => {
      await lab.machine.run("modprobe br_netfilter");
      await lab.runAt(target, `${bridgeFiltering(1)}\n${intoBridge(deviceOf[target], "br0")}`);
      await old.expectProgress();
      await lab.restartAgent(target, {});
      await old.expectProgress();
    }));

  it("no agent has ended by an error", async () => {
    expect(await lab.machine.run("journalctl --unit 'baton-*' --output cat")).not.toMatch(/Main process exited/);
  });
});
