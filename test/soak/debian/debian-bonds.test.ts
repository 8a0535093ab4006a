/**
 * Bonds and VLANs on Debian's own kernel, with failovers during drains. It needs what test/soak/debian/debian.test.ts needs. Each
 * test continues the one before.
 */
import { beforeAll, describe, expect, it, vi } from "vitest";
import { families } from "../../system/dual-lab.ts";
import { addressesOf } from "../../system/lab-fixture.ts";
import { bridgeFiltering, endDrains, intoBridge, moveAddresses, Streams } from "../../system/link-changes.ts";
import { explainFailures } from "./journal.ts";
import { LabMachine } from "./lab-machine.ts";
import { stepMs } from "./machine.ts";
import { systemUnderTest } from "./system.ts";

vi.setConfig({ testTimeout: stepMs, hookTimeout: 3 * stepMs });

const pace = { intervalMs: 500, bytesPerSecond: 15_000, withinMs: 120_000 };
/** Only this instance is emulated, because one emulated processor is too slow for two agents. */
const host = "vm-a";
const atSwitch = "ip -n switch";

/** The host's cable leads to a switch in a namespace, which has two cables to the host. */
const bondScript = `ip link add bond0 up mtu 1600 type bond mode active-backup fail_over_mac active miimon 100
${atSwitch} link add access up mtu 1600 type bridge mcast_snooping 0
for n in 1 2; do
  ip link add nic$n mtu 1600 type veth peer name port$n mtu 1600 netns switch
  ${atSwitch} link set port$n up master access
  ip link set nic$n master bond0
done
${moveAddresses("eth0", "bond0", "ip link set eth0 netns switch")}
${atSwitch} link set eth0 up master access`;

/** From now on the switch tags the frames. */
const vlanScript = `${atSwitch} link add trunk up mtu 1600 type bridge mcast_snooping 0
${atSwitch} link add link trunk name trunk.7 up master access type vlan id 7
ip link add link bond0 name vlan7 type vlan id 7
${moveAddresses("bond0", "vlan7", `for n in 1 2; do ${atSwitch} link set port$n master trunk; done`)}`;

let lab: LabMachine;

beforeAll(async () => {
  lab = await LabMachine.start(await systemUnderTest(), "client2", [host]);
  await lab.machine.run("ip netns add switch");
  await lab.runAt(host, bondScript);
  await lab.startInstance(host);
  await lab.untilReady(host);
  return () => lab[Symbol.asyncDispose]();
});
explainFailures(() => lab.machine);

/** Pulls the active cable until the device has the link-layer address of the other one. */
async function failOver(device: string): Promise<void> {
  await lab.runAt(
    host,
    `port=port$(tr -d nic </sys/class/net/bond0/bonding/active_slave)
before=$(cat /sys/class/net/${device}/address)
${atSwitch} link set $port down
while [ "$(cat /sys/class/net/${device}/address)" = "$before" ]; do sleep 0.1; done
${atSwitch} link set $port up`,
  );
}

describe("on Debian, a direct channel follows", () => {
  let [source, target] = ["vm-b", host];
  let drains = 0;

  /** Moves both addresses to the other instance, and makes each change while they drain. */
  async function drain(...changes: readonly (() => Promise<unknown>)[]): Promise<void> {
    [source, target] = [target, source];
    const old = await Streams.open(lab.client, `drain ${++drains}`, source, pace);
    const remaps = await Promise.all(
      families.map((family) => lab.remap(addressesOf[family].publicAddress, target, "--channel", "direct")),
    );
    for (const change of changes) {
      await change();
      await old.expectProgress();
    }
    await old.close();
    await endDrains(lab.fixture, remaps, pace.withinMs);
  }

  it("the failover of a bond at the source (D38)", () => drain(() => failOver("bond0")));

  it("the failover of a bond at the target, and its addresses onto a VLAN (D38)", () =>
    drain(
      () => failOver("bond0"),
      () => lab.runAt(host, vlanScript),
      () => failOver("vlan7"),
    ));

  it("a failover below the source's VLAN, and its addresses onto a bridge that passes packets to the firewall (D38)", () =>
    drain(
      () => failOver("vlan7"),
      () => lab.runAt(host, `modprobe br_netfilter\n${bridgeFiltering(1)}\n${intoBridge("vlan7", "br0")}`),
    ));

  it("all this without an error that ends the agent", async () => {
    expect(await lab.machine.run("journalctl --unit 'baton-*' --output cat")).not.toMatch(/Main process exited/);
  });
});
