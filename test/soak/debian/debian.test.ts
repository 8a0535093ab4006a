/**
 * The Debian package on Debian's own kernels and systemd, in QEMU. It needs the packages that `bin/setup soak` installs,
 * and Debian's package mirror. The variable DEB names a package to test instead of building one.
 */
import { randomUUID } from "node:crypto";
import { dirname } from "node:path";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { fabricPrefixes } from "../../../services/lab/addresses.ts";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { readCardWatch, startCardWatch } from "../../../services/lab/demo/watch.ts";
import { ports } from "../../../services/lab/traffic/protocol.ts";
import { addressesOf, publicAddress } from "../../system/lab-fixture.ts";
import {
  filterBetween,
  instances,
  narrowScript,
  tunnelAddressOf,
  uplinkScript,
} from "../../system/separate-networks.ts";
import { inFull, isFull } from "../extent.ts";
import { explainFailures } from "./journal.ts";
import { eventually, LabMachine } from "./lab-machine.ts";
import { Machine, stepMs } from "./machine.ts";
import { patienceFile, release, systemUnderTest } from "./system.ts";

const testMs = 6 * stepMs;
vi.setConfig({ testTimeout: testMs, hookTimeout: testMs });

const restarts = ["systemctl restart systemd-networkd", "systemctl restart nftables"];
/** The administrator allows the application's ports, and nothing for baton. */
const allowServer = `ufw allow ${Object.values(ports).join(",")}/tcp`;

let system: string;

describe(`Debian ${release.version}`, () => {
  beforeAll(async () => {
    system = await systemUnderTest();
  });

  describe("at both ends of a tunnel", atBothEnds);
  // Other tests show restarts, firewalls, reboots and the units on this machine's kernel.
  if (!isFull) return;
  describe("as instance", () => {
    useLab("vm-b");
    beforeAll(() => lab.startInstance("vm-b"));
    describe("at the target", asTarget);
    describe("at the source", asSource);
  });
  describe("as gateway", asGateway);
  describe("alone", () => alone(release.kernel));
});

/** The lab of the suite that is running. */
let lab: LabMachine;

function useLab(own: string, ...nested: readonly string[]): void {
  beforeAll(async () => {
    lab = await LabMachine.start(system, own, nested);
    for (const fabric of fabricPrefixes) await startCardWatch(lab.fixture.namespace("client1"), fabric);
    return () => lab[Symbol.asyncDispose]();
  });
  explainFailures(() => lab.machine);
}

/** The remap that drains. The connections from before and after its switch are the groups `old` and `fresh`. */
let following: { readonly remap: RemapJson; readonly old: string; readonly fresh: string };

async function startFollowing(address: string, to: string, ...options: readonly string[]): Promise<RemapJson> {
  const [old, fresh] = [`old ${randomUUID()}`, `fresh ${randomUUID()}`];
  await lab.open(old, address);
  following = { remap: await lab.remap(address, to, ...options), old, fresh };
  await lab.open(fresh, address);
  await expectAllAlive();
  return following.remap;
}

async function expectAllAlive(): Promise<void> {
  const { remap, old, fresh } = following;
  await Promise.all([lab.expectAlive(old, remap.source), lab.expectAlive(fresh, remap.target)]);
  expect(await readCardWatch(lab.fixture.namespace("client1"))).toEqual({ privateSource: 0, resets: 0 });
}

async function expectDrained(): Promise<void> {
  const { remap, old, fresh } = following;
  for (const group of [old, fresh])
    for (const { failures } of await lab.client.close(group)) expect(failures).toEqual({});
  expect(await lab.completed(remap)).toMatchObject({ outcome: "completed", flows: { remaining: 0, lost: 0 } });
}

async function expectNoCrash(machine: Machine): Promise<void> {
  expect(await machine.run("journalctl --unit 'baton-*' --output cat")).not.toMatch(/Main process exited/);
}

function survivesRestarts(): void {
  it.each(restarts)("keeps all connections through `%s`", async (command) => {
    await lab.machine.run(`${command}; /lib/systemd/systemd-networkd-wait-online`);
    await expectAllAlive();
  });
}

/** Waits until the service names the firewall, and runs the command that it advises. */
async function followAdvice(): Promise<void> {
  const advice = async () => /firewall .* run: (.*)/.exec(await lab.readiness())?.[1];
  await lab.machine.run(await vi.waitUntil(advice, eventually));
  await lab.untilReady();
}

function asTarget(): void {
  it("takes over an address, and forwards the old connections", async () => {
    await lab.untilReady();
    expect((await startFollowing(publicAddress, "vm-b")).channel).toMatchObject({ kind: "direct", fastPath: true });
  });

  survivesRestarts();

  it("keeps all connections through `ufw enable`, and names the command that lets all packets pass", async () => {
    await lab.machine.run(`${allowServer}; ufw --force enable`);
    await expectAllAlive();
    await followAdvice();
  });

  it("keeps the old connections through a reboot", async () => {
    await lab.client.close(following.fresh);
    // The next suite enables the firewall anew.
    await lab.machine.run("sed -i s/ENABLED=yes/ENABLED=no/ /etc/ufw/ufw.conf");
    await lab.machine.reboot();
    await lab.untilReady();
    await lab.expectAlive(following.old, "vm-a");
    await expectDrained();
  });
}

function asSource(): void {
  it("gives up an address, and serves the old connections", async () => {
    await startFollowing(publicAddress, "vm-a");
  });

  survivesRestarts();

  it("keeps all connections through `ufw enable`, and still reaches the fabric", async () => {
    await lab.machine.run("ufw --force enable");
    await expectAllAlive();
    await lab.machine.run("socat -u /dev/null TCP:10.77.0.21:4222,connect-timeout=60");
  });

  it("ends its connections and the remap by a reboot, and leaves no client waiting", async () => {
    await lab.machine.reboot();
    await lab.untilReady();
    const records = async () => (await lab.client.report({ group: following.old, records: true })).records;
    await expect.poll(async () => (await records()).filter(({ state }) => state === "open"), eventually).toEqual([]);
    expect(await lab.completed(following.remap)).toMatchObject({ flows: { remaining: 0 } });
    await lab.expectAlive(following.fresh, "vm-a");
    await expectNoCrash(lab.machine);
  });
}

function asGateway(): void {
  useLab("gw1");

  it("switches an address", async () => {
    await lab.startGateway();
    await lab.untilReady();
    await startFollowing(publicAddress, "vm-b");
  });

  survivesRestarts();

  it("names the command after which all connections continue behind `ufw enable`", async () => {
    await lab.machine.run("ufw --force enable");
    await followAdvice();
    await expectAllAlive();
  });

  it("keeps all connections through a reboot", async () => {
    await lab.machine.reboot();
    await lab.untilReady();
    await expectAllAlive();
    await expectDrained();
    await expectNoCrash(lab.machine);
  });
}

const tunnels = [
  { family: "ipv4", kind: "gre", device: "gre" },
  { family: "ipv4", kind: "ipip", device: "ipip" },
  ...inFull({ family: "ipv4", kind: "wireguard", device: "wireguard" }),
  { family: "ipv6", kind: "gre", device: "ip6gre" },
  { family: "ipv6", kind: "ipip", device: "ip6tnl" },
  ...inFull({ family: "ipv6", kind: "wireguard", device: "wireguard" }),
] as const;

/** The instance that has the address, and the other one. */
async function endsOf(address: string): Promise<readonly [string, string]> {
  const mappings = (await lab.fixture.baton("addresses")).json.flat() as { address: string; instance: string }[];
  const holder = mappings.find((mapping) => mapping.address === address)?.instance;
  return holder === "vm-a" ? ["vm-a", "vm-b"] : ["vm-b", "vm-a"];
}

function atBothEnds(): void {
  useLab("vm-b", "vm-a", "client2");

  beforeAll(async () => {
    await lab.machine.run("modprobe --all ipip ip_gre ip6_tunnel ip6_gre");
    for (const host of ["vm-b", "vm-a"]) await lab.startInstance(host);
    for (const host of ["vm-b", "vm-a"]) await lab.untilReady(host);
  });

  it.each(tunnels)("keeps all connections through $kind over $family", async ({ family, kind, device }) => {
    const address = addressesOf[family].publicAddress;
    const [, target] = await endsOf(address);
    const devices = () => lab.machine.run(`ip -brief link show up type ${device}`);
    const { channel } = await startFollowing(address, target, "--channel", kind);
    expect(channel).toMatchObject({ kind, provenMtu: 1500 });
    expect(await devices()).toContain("baton");
    await expectDrained();
    expect(await devices()).not.toContain("baton");
  });

  // test/soak/remaps/alone/remap-programs.test.ts keeps a tunnel of OpenVPN.
  if (isFull)
    it("keeps a client's WireGuard tunnel at the source, and gives a new tunnel to the target", async () => {
      const greeting = async (tunnel: number) =>
        await lab.machine.run(
          `ip netns exec client2 curl --silent --max-time 60 http://192.168.${tunnel}.1:${ports.http}/whoami`,
        );
      const [source, target] = await endsOf(publicAddress);
      await lab.machine.run(wireguardScript);
      expect(await greeting(1)).toContain(source);
      const handshake = "ip netns exec client2 wg show wg1 latest-handshakes";
      const session = await lab.machine.run(handshake);
      await lab.machine.run("systemd-run --unit ping ip netns exec client2 ping -i 0.5 -s 1300 192.168.1.1");
      const remap = await lab.remap(publicAddress, target, "--udp-idle", "15s");
      expect(await greeting(1)).toContain(source);
      expect(await lab.machine.run(handshake)).toBe(session);
      expect(await greeting(2)).toContain(target);
      expect(await greeting(1)).toContain(source);
      await lab.machine.run("systemctl stop ping; ip -n client2 link del wg1");
      expect(await lab.completed(remap)).toMatchObject({ outcome: "completed" });
    });

  describe("that share no network", sharingNoNetwork);
}

function sharingNoNetwork(): void {
  const families = ["ipv4", "ipv6"] as const;

  beforeAll(async () => {
    await filterBetween(lab.fixture, "drop");
    for (const family of families) await lab.runAt("vm-a", narrowScript(family));
    for (const host of instances) await lab.runAt(host, uplinkScript(host, "client2"));
    for (const family of families)
      await expect(lab.runAt("vm-a", `ping -c 1 -W 3 ${addressesOf[family].privateOf["vm-b"]}`)).rejects.toThrow(
        "100% packet loss",
      );
  });

  describe.each(["ipv4", ...inFull("ipv6")] as const)("with tunnel addresses of %s", (outer) => {
    beforeAll(async () => {
      for (const host of instances) await lab.restartAgent(host, { tunnelAddress: tunnelAddressOf(host, outer) });
    });

    it.each(isFull ? families : [outer])("chooses wireguard, and keeps all connections over %s", async (family) => {
      const address = addressesOf[family].publicAddress;
      const [, target] = await endsOf(address);
      const { channel } = await startFollowing(address, target);
      const reason = expect.stringContaining("share no network");
      expect(channel).toMatchObject({ kind: "wireguard", provenMtu: 1500, reason });
      expect(await lab.runAt("vm-b", "wg show all endpoints")).toContain(tunnelAddressOf("vm-a", outer));
      await expectDrained();
    });
  });
}

/** Both instances run the same WireGuard server. The client has two tunnels to it, which connect at their first packet. */
const wireguardScript = `
cd /run; umask 077
for key in server 1 2; do wg genkey >$key.key; done
for inside in "" "ip netns exec vm-a"; do
  $inside ip link add wg0 up type wireguard
  $inside wg set wg0 listen-port 51820 private-key server.key
  for n in 1 2; do
    $inside wg set wg0 peer $(wg pubkey <$n.key) allowed-ips 192.168.$n.2
    $inside ip address add 192.168.$n.1/24 dev wg0
  done
done
for n in 1 2; do
  ip -n client2 link add wg$n up type wireguard
  ip netns exec client2 wg set wg$n private-key $n.key peer $(wg pubkey <server.key) endpoint ${publicAddress}:51820 allowed-ips 192.168.$n.1
  ip -n client2 address add 192.168.$n.2/24 dev wg$n
done`;

function alone(kernel: string): void {
  let machine: Machine;
  beforeAll(async () => {
    machine = await Machine.boot({ system, clock: "instructions" });
  });
  afterAll(() => machine?.[Symbol.asyncDispose]());
  explainFailures(() => machine);

  it(`runs the demo on Linux ${kernel}`, async () => {
    expect((await machine.run("uname -r")).split(".", 2).join(".")).toBe(kernel);
    const report = await machine.run("baton demo", testMs);
    console.log(report);
    expect(report).toContain("PASSED");
  });

  it("starts the units of NATS, tracker, coordinator and agent, and `baton doctor` finds no fault", async () => {
    await machine.run(`${dummyNetwork}
baton config nats --output /etc/baton/nats.conf
baton config tracker --output /etc/baton/tracker.yaml
baton config coordinator --public 203.0.113.0/24 --output /etc/baton/coordinator.yaml
systemctl enable --now baton-nats baton-tracker baton-coordinator
baton config agent --control 10.77.0.41 --output /etc/baton/agent.yaml
systemctl enable --now baton-agent-gate baton-agent`);
    for (const port of [9464, 9465, 9466])
      await machine.run(
        `curl --silent --fail-with-body --retry 30 --retry-delay 2 --retry-connrefused http://127.0.0.1:${port}/readyz`,
      );
    await expectNoCrash(machine);
    await machine.run("baton doctor");
  });

  it("removes units, rules and state with the package", async () => {
    await machine.run(`dpkg --purge baton && rm -r ${dirname(patienceFile)}`);
    const left =
      "nft list tables; systemctl list-units --state active; find /etc /var/lib /usr/lib/systemd -name '*baton*'";
    expect((await machine.run(left)).match(/.*baton.*/g)).toBeNull();
  });
}

const dummyNetwork = `
ip link add eth0 type dummy
printf '%s\\n' [Match] Name=eth0 [Network] Address=10.77.0.41/24 Gateway=10.77.0.1 IPv6AcceptRA=no >/etc/systemd/network/eth0.network
systemctl restart systemd-networkd
/lib/systemd/systemd-networkd-wait-online`;
