/** New connections during a drain, faults that a pair finds before a move, and hosts that lose their link or rules. */
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { floatingTable } from "../../../src/host/dataplane/floating/layout.ts";
import { type PeerSet, peerSet } from "../../../src/host/dataplane/floating/sets.ts";
import { hasVariants, inSoak } from "../../support/variants.ts";
import { until } from "../lab-fixture.ts";
import { Lan } from "./lan.ts";
import { withinMs } from "./site.ts";
import { Traffic } from "./traffic.ts";

/** The hosts know each other by a cable of their own, on the device eth1. */
class CabledPair extends Lan {
  async installOnCable(): Promise<void> {
    this.sh("lb1", `ip link add eth1 type veth peer name eth1 netns ${this.inside("lb2").at(-1)}`);
    for (const [index, host] of this.hosts.entries()) {
      this.sh(host, `ip address add ${this.at(7, 1 + index)}/${this.prefixLength} dev eth1; ip link set eth1 up`);
      await this.floating(host, "add", this.address, "--peer", this.at(7, 2 - index));
      this.startAgent(host);
    }
    for (const host of this.hosts) await this.untilHealthy(host);
  }
}

async function start(lan: Lan, servers: readonly string[], ...options: string[]): Promise<Traffic> {
  lan.move("lb1");
  await Promise.all([lan.install(...options), ...servers.map((host) => lan.serve(host, { bound: true }))]);
  const traffic = new Traffic(lan, { from: ["far"] });
  await traffic.open("old", "lb1");
  return traffic;
}

/** Whether the kernel of lb2 has the address in this set for lb1. */
function isNoted(lan: Lan, kind: PeerSet): boolean {
  const set = peerSet(kind, lan.own("lb1") as IpAddress);
  return lan.sh("lb2", `nft list set ${floatingTable(lan.family)} ${set}`).includes(lan.address);
}

/** Moves the address to lb2, and waits until lb1 has told it about the drain. */
async function drain(lan: Lan): Promise<void> {
  lan.move("lb2");
  await until("the report of lb1", withinMs, () => isNoted(lan, "survived") && isNoted(lan, "confirms"));
}

function addChain(lan: Lan, host: string, chain: string): void {
  lan.sh(host, `nft 'table inet other { chain c { ${chain}; }; }'`);
}

async function expectFault(lan: Lan, host: string, fault: string): Promise<void> {
  const output = async (): Promise<string> => Object.values(await lan.floating(host)).join("\n");
  await expect.poll(output, { timeout: withinMs }).toContain(fault);
}

describe.each([4, ...inSoak(6)] as const)("a pair with a floating IPv%i address", { timeout: 180_000 }, (family) => {
  it("serves the TCP and UDP ports at which only the old host listens", async () => {
    await using lan = new Lan(family);
    const traffic = await start(lan, ["lb1"]);
    await drain(lan);
    await traffic.open("offered", "lb1");
    await lan.serve("lb2", { bound: true });
    await traffic.open("new", "lb2");
    for (const group of ["old", "offered", "new"]) await traffic.close(group);
  });

  it("gives a client's new connections to the host that has its old ones, with --affinity client", async () => {
    await using lan = new Lan(family);
    const known = await start(lan, lan.hosts, "--affinity", "client");
    await drain(lan);
    await known.open("further", "lb1");
    const other = new Traffic(lan, { from: ["near"] });
    await other.open("new", "lb2");
    for (const group of ["old", "further"]) await known.close(group);
    await other.close("new");
  });

  if (hasVariants)
    it("lets masqueraded containers of a standby and of a draining host reach the holder (Z2)", async () => {
      await using lan = new Lan(family);
      for (const host of lan.hosts) {
        lan.add(`in-${host}`);
        lan.behind(host, `in-${host}`, 9);
        // After one hop, this time to live equals a code of the hosts.
        lan.sh(`in-${host}`, "sysctl -qw net.ipv4.ip_default_ttl=255 net.ipv6.conf.eth0.hop_limit=255");
        addChain(lan, host, "type nat hook postrouting priority srcnat; iifname eth1 oifname eth0 masquerade");
      }
      const traffic = await start(lan, lan.hosts);
      const ofStandby = new Traffic(lan, { from: ["in-lb2"] });
      await ofStandby.open("standby", "lb1");
      await ofStandby.close("standby");
      await drain(lan);
      const ofDraining = new Traffic(lan, { from: ["in-lb1"] });
      await ofDraining.open("draining", "lb2");
      // The set may be full, and a firewall's reload empties it.
      lan.sh("lb1", `nft flush set ${floatingTable(family)} passing`);
      await ofDraining.close("draining");
      await traffic.close("old");
    });

  it("names firewalls that would drop clients' packets, before a move (Z7)", async () => {
    await using lan = new CabledPair(family);
    lan.move("lb1");
    await Promise.all([lan.installOnCable(), lan.serve("lb1")]);
    const allowed = "oif lo accept; meta l4proto icmpv6 accept; tcp dport 9 accept";
    addChain(lan, "lb2", `type filter hook output priority 0; policy drop; ${allowed}`);
    for (const host of lan.hosts) await expectFault(lan, host, "only test packets pass");
    lan.sh("lb2", "nft delete table inet other");
    await lan.untilHealthy("lb1");

    const filter = "meta l4proto icmpv6 accept; fib saddr . iif oif missing drop";
    addChain(lan, "lb2", `type filter hook prerouting priority filter + 10; ${filter}`);
    const traffic = new Traffic(lan, { from: ["far"] });
    await traffic.visit(100);
    await expectFault(lan, "lb1", "does not return copies of clients' packets");
    lan.sh("lb2", "nft delete table inet other");
    await lan.untilHealthy("lb1");
    await traffic.endVisits();
  });

  if (hasVariants)
    it("resets nobody after the holder's own link was cut for longer than peerTimeoutMs (Z1)", async () => {
      await using lan = new Lan(family);
      const traffic = await start(lan, lan.hosts);
      await lan.kill("agent-lb2", "SIGTERM");
      appendFileSync(join(lan.directory("lb2"), "agent.yaml"), "peerTimeoutMs: 3000\n");
      lan.startAgent("lb2");
      const rules = (): string => lan.sh("lb2", "nft list ruleset");
      await until("the setting", withinMs, () => /@pausing_\w+ {[^}]*timeout 3s/.test(rules()));
      await drain(lan);
      await traffic.expectProgress();
      lan.sh("switch", "ip link set to-lb2 nomaster");
      await until("the peer's timeout to pass", withinMs, () => !isNoted(lan, "answering") && !isNoted(lan, "pausing"));
      lan.sh("switch", "ip link set to-lb2 master br0");
      await traffic.close("old");
    });

  if (hasVariants)
    it("lets no packet circle when a peer without baton's rules routes it back (Z3)", async () => {
      await using lan = new Lan(family);
      await start(lan, ["lb1"]);
      await drain(lan);
      await lan.kill("agent-lb1", "SIGKILL");
      const counts = ["router", "lb1"].map((name) => `iifname "to-${name}" th dport 7000-7003 counter;`).join(" ");
      lan.sh("switch", `nft 'table bridge count { chain c { type filter hook prerouting priority 0; ${counts} }; }'`);
      // As after a reboot, the kernel finds no socket before it routes a packet.
      const router = "net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv4.ip_early_demux=0";
      lan.sh("lb1", `sysctl -qw ${router}; nft flush ruleset`);
      const packets = (): number[] =>
        [...lan.sh("switch", "nft list ruleset").matchAll(/packets (\d+)/g)].map(([, count]) => Number(count));
      await until("the peer's silence", withinMs, () => !isNoted(lan, "answering") && packets()[1] !== 0);
      const [fromClient = 0, routedBack] = packets();
      // The packet comes back twice, and each of its two probes once.
      expect(routedBack).toBeLessThanOrEqual(4 * fromClient);
    });
});

it("a move passes a firewall before routing, and an old holder without its agent asks neighbours in its own name (Z5, Z18)", {
  timeout: 180_000,
}, async () => {
  await using lan = new Lan(4);
  const unknown = "ct state invalid drop; ct state new tcp flags & (syn | ack) != syn drop";
  for (const host of lan.hosts) addChain(lan, host, `type filter hook prerouting priority mangle; ${unknown}`);
  const traffic = await start(lan, lan.hosts);
  expect(lan.sh("lb1", "sysctl -n net.ipv4.conf.all.arp_announce").trim()).toBe("0");
  await lan.kill("agent-lb1", "SIGKILL");
  lan.move("lb2");
  // This request announces the address.
  lan.sh("lb2", `ip neighbour flush to ${lan.own("near")}; ping -qc1 -I ${lan.address} ${lan.own("near")}`);
  const rules = [lan.address, lan.own("lb1")].map((sender) => `arp operation request arp saddr ip ${sender} counter`);
  lan.sh("lb1", `nft 'table arp seen { chain c { type filter hook output priority 9; ${rules.join("; ")}; }; }'`);
  lan.sh("lb1", `ip neighbour flush to ${lan.own("router")}`);
  await expect
    .poll(() => lan.sh("lb1", "nft list table arp seen"), { timeout: withinMs })
    .toMatch(/packets 0 .*packets [1-9]/s);
  await traffic.close("old");
});
