/** A new UDP flow visits the claimants first. Afterwards the node must judge it as if it had never left. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { all, balanced, handed, Site, type SiteNode, sh } from "../../system/balanced/site.ts";

describe("a new UDP flow at a node with two uplinks (Q7)", () => {
  let site: Site;
  let node: SiteNode;

  beforeAll(async () => {
    site = new Site();
    await site.start();
    const claimant = await site.addNode();
    node = await site.addNode();
    sh(site.router, `ip link add second up master lan3 type veth peer name port netns ${node.host.name}`);
    sh(
      node.host,
      `ip link add br0 up type bridge mcast_snooping 0; ip link set port up master br0
      ip address add 10.0.3.12/24 dev br0; ip address add fd00:3::12/64 dev br0
      ip route add default via 10.0.3.1 metric 2000; sysctl -qw net.ipv4.conf.br0.rp_filter=2`,
    );
    await site.startAgents();
    site.announce(claimant);
    expect(await site.client.call("open", "old", balanced, 1)).toEqual(all(1));
    await site.knows(node, 1);
  });
  afterAll(() => site[Symbol.asyncDispose]());

  async function open(uplink: string, rule: string, waitMs: number): Promise<object> {
    const chain = `chain test { type filter hook forward priority 0; ${rule}; }`;
    node.host.exec("nft", `add table inet test; flush table inet test; table inet test { ${chain}; }`);
    site.announce(uplink === "eth0" ? node : { ...node, addresses: ["10.0.3.12", "fd00:3::12"] });
    const before = handed(node);
    const outcome = await site.client.call("open", "new", balanced, 1, { protocols: ["udp"], waitMs });
    expect(handed(node) - before).toBe(2);
    return outcome;
  }

  it.each([
    ["iifname eth0 drop", "br0", "eth0"],
    ["iifname br0 drop", "eth0", "br0"],
    ["ether saddr 02:00:00:00:00:01 drop", "br0", "eth0"],
    ["ct state new ether saddr != 02:00:00:00:00:01 drop", "eth0", "br0"],
  ])("obeys the rule %s, and loses no datagram at %s", async (rule, allowed, denied) => {
    expect(await open(allowed, rule, 20_000)).toEqual({ "udp ok": 2 });
    expect(await open(denied, rule, 1_000)).toEqual({ "udp silent": 2 });
  });

  it("passes the uplink's reverse-path filter, which only IPv4 has", async () => {
    sh(node.host, "sysctl -qw net.ipv4.conf.br0.rp_filter=1");
    expect(await open("br0", "accept", 3_000)).toEqual({ "udp ok": 1, "udp silent": 1 });
  });
});
