/** Every change of a host's devices, with each way of following that this machine's kernel has, in both families. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { serviceOf, untilReady } from "../../../services/lab/lab.ts";
import { killService, pauseService, resumeService, startService } from "../../../services/lab/services.ts";
import { ports } from "../../../services/lab/traffic/protocol.ts";
import { killed } from "../../support/killed.ts";
import { families, instances, soon } from "../../system/dual-lab.ts";
import { addressesOf, LabFixture } from "../../system/lab-fixture.ts";
import {
  bridgeFiltering,
  endDrains,
  forgetNeighbours,
  intoBridge,
  moveAddresses,
  newLinkAddress,
  remapBoth,
  runAt,
  Streams,
  singleSegments,
} from "../../system/link-changes.ts";
import { expectWhole } from "../../system/live-remap.ts";
import { inFull } from "../extent.ts";

const ways = ["--channel direct", "--channel vxlan", "--steer source", ...inFull("--return direct", "--channel ssh")];

describe.each(ways)("a remap with %s", { timeout: 120_000 }, (way) => {
  const isRelay = way === "--steer source";
  let fixture: LabFixture;
  let streams: Streams;
  let remaps: RemapJson[];
  const at = (host: string, script: string) => runAt(fixture, host, script);
  /** The gateway and the servers of the cluster find a host again at once, as if it had announced itself. */
  const announce = async () => {
    for (const { name, role } of fixture.lab.plan.hosts) if (role !== "instance") await at(name, forgetNeighbours);
  };

  beforeAll(async () => {
    fixture = await LabFixture.start("changes", { family: "dual", mtu: 1600 }, { BATON_SSH_TUNNELS: "true" });
    for (const host of ["client1", ...instances]) await at(host, singleSegments);
    if (!isRelay) streams = await Streams.open(fixture.client(), "old", "vm-a");
    remaps = await remapBoth(fixture, "vm-b", ...way.split(" "));
    if (!isRelay) return;
    // The channel of a relay outlives its remap.
    await endDrains(fixture, remaps.splice(0));
    streams = await Streams.open(fixture.client(), "relayed", "vm-b");
  });

  afterAll(() => fixture?.[Symbol.asyncDispose]());

  it.each(instances)("follows a new link-layer address of %s (D38)", async (host) => {
    await at(host, newLinkAddress("eth0", `02:ba:00:00:99:0${host.at(-1)}`));
    await streams.expectProgress();
  });

  it("follows one that the source does not announce (D38)", async () => {
    await at("vm-a", newLinkAddress("eth0", "02:ba:00:00:98:01", "silent"));
    await announce();
    await streams.expectProgress();
  });

  const tunnelEnds = way === "--channel vxlan" ? instances : [];
  it.each(tunnelEnds)("follows an MTU that falls at %s alone (D38)", async (host) => {
    const limits = () =>
      Promise.all(instances.map((each) => at(each, "ip route show table all | grep -c mtu || true")));
    await at(host, `ip link set eth0 mtu ${host === "vm-a" ? 1520 : 1500}`);
    await expect.poll(limits, soon).not.toContain("0\n");
    await streams.expectProgress();
    await at(host, "ip link set eth0 mtu 1600");
    await expect.poll(limits, soon).toEqual(["0\n", "0\n"]);
  });

  it.each(instances)("follows the addresses of %s to a macvlan device and back (D38)", async (host) => {
    await at(host, `ip link add nic0 link eth0 type macvlan mode bridge\n${moveAddresses("eth0", "nic0")}`);
    await announce();
    await streams.expectProgress();
    await at(host, moveAddresses("nic0", "eth0", "ip link del nic0"));
    await announce();
    await streams.expectProgress();
  });

  it("follows the addresses onto bridges that pass packets to the firewall (D38)", async () => {
    for (const host of instances) await at(host, `${bridgeFiltering(1)}\n${intoBridge("eth0", "br0")}`);
    await streams.expectProgress();
  });

  it("has kept all connections, and reports no trouble", async () => {
    await streams.close();
    await endDrains(fixture, remaps);
    await expect
      .poll(async () => JSON.stringify((await fixture.baton("instances")).json), soon)
      .not.toMatch(/troubles/);
  });
});

describe("where the gateway and both instances have bridges that pass packets to the firewall", {
  timeout: 120_000,
}, () => {
  let fixture: LabFixture;
  let streams: Streams;
  let remaps: RemapJson[];
  const at = (host: string, script: string) => runAt(fixture, host, script);
  const signal = () => AbortSignal.timeout(3 * soon.timeout);

  /**
   * Sends a datagram in fragments, always from the same port, and returns the name of the server. It is repeated, because the
   * first answer only teaches the server the clients' MTU.
   */
  function askInFragments(family: (typeof families)[number]): Promise<string> {
    const script = `const socket = dgram.createSocket("udp${family.at(-1)}");
socket.on("message", (data) => { console.log(String(data).slice(0, 4)); process.exit(0); });
socket.bind(20000);
setInterval(() => socket.send("x".repeat(4000), ${ports.datagrams}, "${addressesOf[family].publicAddress}"), 200);
setTimeout(() => process.exit(0), 5000);`;
    return fixture.exec("client1", process.execPath, "-e", script);
  }

  async function restart(name: string, meanwhile: () => Promise<unknown>): Promise<void> {
    const service = serviceOf(fixture.lab, name);
    await killService(fixture.lab, service, signal());
    await meanwhile();
    startService(fixture.lab, service);
    await untilReady(fixture.lab, [service], signal());
  }

  beforeAll(async () => {
    fixture = await LabFixture.start("bridges", { family: "dual", mtu: 1600 });
    for (const host of instances) await at(host, `${bridgeFiltering(1)}\n${intoBridge("eth0", "br0")}`);
    await restart("gateway-gw1", async () => {
      await at("gw1", `${bridgeFiltering(1)}\n${intoBridge("eth1", "br0")}`);
      const file = fixture.lab.directory.config("gateway-gw1");
      writeFileSync(file, readFileSync(file, "utf8").replace("eth1", "br0"));
    });
    streams = await Streams.open(fixture.client(), "old", "vm-a");
    for (const family of families) expect(await askInFragments(family)).toBe("vm-a\n");
    remaps = await remapBoth(fixture, "vm-b");
  }, 120_000);

  afterAll(() => fixture?.[Symbol.asyncDispose]());

  it("a direct channel carries connections and fragments, also after a restart of the target's agent (D1, D6)", async () => {
    expect(remaps.map(({ channel }) => channel?.kind)).toEqual(["direct", "direct"]);
    await restart("agent-vm-b", () => streams.expectProgress());
    await streams.expectProgress();
    for (const family of families) expect(await askInFragments(family)).toBe("vm-a\n");
  });

  it("the guests of the target's bridge reach the network", async () => {
    const guest = `ip link add guest type veth peer name tap0 netns ${fixture.namespace("vm-b")}
ip -n ${fixture.namespace("vm-b")} link set tap0 mtu 1600 up master br0
ip address add 10.77.0.200/24 dev guest; ip address add fd77::200/64 dev guest nodad; ip link set guest up
for to in 10.77.0.1 fd77::1; do ping -qc1 -w10 $to; done`;
    expect((await fixture.exec("vm-b", "unshare", "--net", "sh", "-ec", guest)).match(/ 1 received/g)).toHaveLength(2);
  });

  it("the target resets no connection if its bridge ceases to filter while its agent is down (D38)", async () => {
    await restart("agent-vm-b", () => at("vm-b", bridgeFiltering(0)));
    await streams.expectProgress();
    await streams.close();
    await endDrains(fixture, remaps);
  });

  it("a tunnel that can't be created again stops only its own address, and returns by itself (D39)", async () => {
    const client = fixture.client();
    const { ipv4, ipv6 } = addressesOf;
    await client.open({ group: "tunnel", kind: "echo", to: ipv4.publicAddress, count: 3 });
    const { id } = await fixture.remap("vm-a", "draining", "--channel=vxlan");
    const agent = serviceOf(fixture.lab, "agent-vm-b");
    await pauseService(fixture.lab, agent, signal());
    await at("vm-b", "ip link del $(ip -brief link show type vxlan | cut -d' ' -f1)");
    const occupy = `dgram.createSocket("udp4").bind(47890, () => console.log())`;
    const [command = "", ...args] = [...fixture.inside("vm-b"), process.execPath, "-e", occupy];
    const program = spawn(command, args, { stdio: ["ignore", "pipe", "inherit"] });
    onTestFinished(() => killed(program));
    await once(program.stdout, "data");
    resumeService(fixture.lab, agent);
    await expect.poll(async () => (await fixture.show(id)).error?.message, soon).toMatch(/^vm-b: .* UDP port 47890/);

    const other = ["--to=vm-a", "--yes", "--linger=200ms", "--udp-idle=1s", "--wait=completed"];
    expect(await fixture.baton("remap", ipv6.publicAddress, ...other)).toMatchObject({ code: 0 });

    await killed(program);
    await expect.poll(async () => (await fixture.show(id)).error, soon).toBeUndefined();
    for (const kind of await client.ping("tunnel")) expectWhole(kind, "open", "vm-b");
  });
});
