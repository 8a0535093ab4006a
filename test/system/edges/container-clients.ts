/** A remap and its way back while containers on the source and on the target are clients of the address. */
import { expect } from "vitest";
import { Client } from "../../../services/lab/traffic/driver.ts";
import { Topology } from "../../support/topology.ts";
import type { LabFixture } from "../lab-fixture.ts";

const patiently = { timeout: 60_000 };

const networks = {
  ipv4: { ip: "ip", prefix: "172.17.0.", length: "24", forwarding: "net.ipv4.ip_forward" },
  ipv6: { ip: "ip6", prefix: "fd17::", length: "64 nodad", forwarding: "net.ipv6.conf.all.forwarding" },
} as const;

/** As Docker does: a bridge that passes its frames to the firewall, and masquerading. */
async function startContainer(fixture: LabFixture, host: string, undo: AsyncDisposableStack): Promise<Client> {
  const { ip, prefix, length, forwarding } = networks[fixture.publicAddress.includes(":") ? "ipv6" : "ipv4"];
  const container = undo.use(new Topology("boxed")).host(host);
  const masquerade = `${ip} saddr ${prefix}2 oifname != docker0 masquerade`;
  const script = `ip link add docker0 up type bridge; ip address add ${prefix}1/${length} dev docker0
    ip link add box up master docker0 type veth peer name eth0 netns ${container.name}
    sysctl -qew ${forwarding}=1 net.bridge.bridge-nf-call-${ip}tables=1
    nft 'table inet docker { chain out { type nat hook postrouting priority srcnat; ${masquerade}; }; }'`;
  await fixture.exec(host, "sh", "-ec", script);
  undo.defer(async () => {
    await fixture.exec(host, "sh", "-ec", "ip link del box; ip link del docker0; nft delete table inet docker");
  });
  container.sh(
    `ip address add ${prefix}2/${length} dev eth0; ip link set eth0 up; ip route add default via ${prefix}1`,
  );
  return undo.use(new Client(container.inside));
}

/** Old connections stay at their host. New ones go to the holder, and don't keep the drain open. */
export async function expectContainersKept(fixture: LabFixture, source: string, target: string): Promise<void> {
  await using undo = new AsyncDisposableStack();
  const clients = [await startContainer(fixture, source, undo), await startContainer(fixture, target, undo)];
  const to = fixture.publicAddress;
  const echo = { kind: "echo", to, count: 5 } as const;
  const at = (host: string) => [{ states: { open: 5 }, servers: { [host]: 5 } }];
  for (const client of clients) await client.open({ ...echo, group: "old" });
  const there = await fixture.remap(target, "draining", "--linger", "200ms");
  for (const client of clients) {
    expect(await client.ping("old")).toMatchObject(at(source));
    expect(await client.open({ ...echo, group: "new" })).toMatchObject(at(target));
    await client.datagrams({ group: "queries", to, count: 2, intervalMs: 100 });
  }
  for (const client of clients) expect(await client.close("old")).toMatchObject([{ states: { closed: 5 } }]);
  await fixture.follow(there.id, ({ phase }) => phase === "completed", 60_000);
  for (const client of clients)
    expect((await client.collect("queries", { end: true })).servers).toEqual({ [target]: 2 });

  const back = await fixture.remap(source, "draining", "--linger", "200ms");
  for (const client of clients) expect(await client.ping("new")).toMatchObject(at(target));
  await fixture.baton("remaps", "cut", back.id);
  for (const client of clients)
    await expect
      .poll(async () => (await client.report({ group: "new" })).kinds, patiently)
      .toMatchObject([{ states: { failed: 5 } }]);
  await fixture.follow(back.id, ({ phase }) => phase === "completed", 60_000);
}
