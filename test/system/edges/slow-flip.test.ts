/** A move on a LAN. After the target has announced the address, the leader gets no packet from it for 12 s. */
import { expect, it } from "vitest";
import { runCommand } from "../../../services/lab/command.ts";
import { hostOf } from "../../../services/lab/lab.ts";
import type { TrafficCalls } from "../connection-log/traffic.script.ts";
import { Actor } from "../kernel/actor.ts";
import { TypedCluster } from "../secure/typed-cluster.ts";

const address = "10.77.0.100";
/** Longer than the time for which an armed source repeats no announcement. */
const deafSeconds = 12;

/** From the target's first announcement on, this host drops the target's packets for a while, and counts other hosts' announcements. */
const deafnessRules = (linkAddress: string, target: string): string => `table netdev deaf {
  counter late {}
  set cut { type ipv4_addr; flags dynamic, timeout; }
  set begun { type ipv4_addr; flags dynamic; }
  chain ingress {
    type filter hook ingress device eth0 priority 0;
    ether saddr ${linkAddress} arp saddr ip ${address} arp saddr ip != @begun add @begun { arp saddr ip } add @cut { ${target} timeout ${deafSeconds}s }
    ether saddr != ${linkAddress} arp saddr ip @begun counter name late
    ip saddr @cut drop
  }
}`;

/** Drops the ARP requests of the target at the source. Otherwise they make the source give up the address within seconds. */
const lostClaimRules = `table netdev lossy {
  chain ingress {
    type filter hook ingress device eth0 priority -500;
    arp operation request arp daddr ip ${address} arp saddr ip != 10.77.0.1 drop
  }
}`;

it("a source that waits long for the end of a flip does not draw the clients back (X2)", {
  timeout: 300_000,
}, async () => {
  await using cluster = await TypedCluster.create({ name: "baton-t-slowflip", edge: "lan" });
  await using actors = new AsyncDisposableStack();
  const namespaceOf = (host: string): string => hostOf(cluster.lab, host).namespace;
  const exec = (host: string, ...words: string[]) => runCommand("ip", ["netns", "exec", namespaceOf(host), ...words]);
  const actorAt = async (host: string) =>
    actors.use(await Actor.start<TrafficCalls>({ name: namespaceOf(host) }, "../connection-log/traffic.script.ts"));
  const { joins } = await cluster.init("c1", ["--agents", "vm-a,vm-b"]);
  await Promise.all(joins.map(({ name, command }) => cluster.join(name, command)));
  await cluster.eventually("c1", ["addresses", "add", address, "--instance", "vm-a", "--edge", "lan"]);
  for (const host of ["vm-a", "vm-b"]) await (await actorAt(host)).call("serve", host);
  const client = await actorAt("client1");
  const linkAddress = (await exec("vm-b", "cat", "/sys/class/net/eth0/address")).trim();
  await exec("c1", "nft", deafnessRules(linkAddress, cluster.address("vm-b")));
  await exec("vm-a", "nft", lostClaimRules);

  await client.call("hold", "old", [address]);
  await client.call("start", [address], 2);
  const move = ["remap", address, "--to", "vm-b", "--yes", "--wait", "draining"];
  const { phaseAt } = await cluster.eventually<{ phaseAt: Record<"switching" | "draining", string> }>("c1", move);
  await client.call("release", "old");
  const { log, failures } = await client.call("stop");

  expect(failures).toEqual([]);
  expect(Date.parse(phaseAt.draining) - Date.parse(phaseAt.switching)).toBeGreaterThan(1_000 * deafSeconds);
  expect(new Set(log.map(({ instance }) => instance))).toEqual(new Set(["vm-a", "vm-b"]));
  expect(await exec("c1", "nft", "list counter netdev deaf late")).toContain("packets 0 ");
});
