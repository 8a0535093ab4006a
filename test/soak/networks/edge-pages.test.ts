/** The documented set-up of each edge, from empty hosts to a completed remap under live connections. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { frrCommands } from "../../system/frr.ts";
import { type TypedCluster, waitMs } from "../../system/secure/typed-cluster.ts";
import { type EdgePage, followPage, instances, shellAt, spawnAt } from "../../walkthrough/edge-page.ts";
import { blockWith, sectionOf } from "../../walkthrough/quotes.ts";

const numberOf = (host: string): number => (host === "vm-a" ? 11 : 12);
const provider = [
  { kind: "provider", host: "router1" },
  { kind: "provider-door", host: "vm-a" },
] as const;

/** vm-a has BIRD, and vm-b has FRR. */
async function startDaemons(cluster: TypedCluster): Promise<void> {
  const bird = join(cluster.directory, "bird.conf");
  const session = "local 10.0.1.11 as 65011; neighbor 10.0.1.1 as 65001; ipv4 { import none; export all; };";
  writeFileSync(
    bird,
    `router id 10.0.1.11;\n${blockWith("docs/setup/edges.md", "protocol direct")}\nprotocol bgp { ${session} }\n`,
  );
  spawnAt(cluster, "vm-a", ["bird", "-f", "-c", bird, "-s", `${bird}.socket`]);
  const neighbour = "65012\n no bgp ebgp-requires-policy\n neighbor 10.0.1.1 remote-as 65001";
  const bgpd = `${blockWith("docs/setup/edges.md", "route-map").replace("65011", neighbour)}\n`;
  for (const [, command] of frrCommands(join(cluster.directory, "frr"), bgpd)) spawnAt(cluster, "vm-b", command);
  for (const host of instances)
    await expect.poll(() => shellAt(cluster, host, "ss -Htn state established"), { timeout: waitMs }).toContain(":179");
}

/** udev tries this on every new device. An ifb refuses it. */
async function setLinkAddress(cluster: TypedCluster, host: string): Promise<void> {
  await shellAt(cluster, host, "ip link set baton-routed address 02:00:00:00:00:05 || true");
}

/** Removes the uplink's addresses, as NetworkManager's `reapply` does with foreign ones. systemd-networkd then configures it anew. */
async function reapplySettings(cluster: TypedCluster, host: string): Promise<void> {
  const file = (device: string, settings: string): string =>
    `printf "%s\\n" "[Match]" Name=${device} "[Network]" IPv6AcceptRA=no ${settings} >/run/systemd/network/${device}.network`;
  const script = `mount -t tmpfs none /run; mount -t tmpfs none /etc/systemd; mount -o remount,bind,ro /sys
    mkdir -p /run/systemd/network
    ${file("eth1", `Address=10.0.1.${numberOf(host)}/24 Gateway=10.0.1.1`)}
    ip -4 address flush dev eth1
    /lib/systemd/systemd-networkd & pid=$!
    until grep -rqsx ADMIN_STATE=configured /run/systemd/netif/links; do sleep 0.2; done
    kill $pid; wait`;
  await shellAt(cluster, host, `unshare --mount sh -ec '${script}'`);
  // NetworkManager also writes the device's sysctls.
  await shellAt(cluster, host, "sysctl -qw net.ipv4.conf.eth1.forwarding=0 net.ipv4.conf.eth0.rp_filter=1");
}

/** On AWS the default route is on the private device, and leads to the other subnets too. Each instance is in one of its own. */
async function addressAsAws(cluster: TypedCluster): Promise<void> {
  for (const host of instances)
    await shellAt(cluster, host, "ip link del eth1; ip route del 10.77.0.0/24; ip route add default via 10.77.0.1");
}

const pages: readonly EdgePage[] = [
  {
    path: "docs/setup/lan.md",
    heading: "A cluster on a LAN",
    edge: "lan",
    address: "10.0.1.100",
    services: [],
    disturb: reapplySettings,
  },
  {
    path: "docs/setup/edges.md",
    heading: "An address that BGP announces",
    edge: "bgp",
    address: "203.0.113.10",
    services: [{ kind: "bird", host: "router1" }],
    prepare: startDaemons,
    disturb: setLinkAddress,
  },
  {
    path: "docs/setup/edges.md",
    heading: "Hetzner Cloud",
    edge: "cloud",
    mtu: 1_450,
    address: "203.0.113.11",
    services: provider,
  },
  {
    path: "docs/setup/aws.md",
    heading: "Set up",
    edge: "cloud",
    address: "203.0.113.10",
    services: provider,
    prepare: addressAsAws,
  },
  {
    path: "docs/setup/edges.md",
    heading: "OpenStack",
    edge: "ovn",
    mtu: 1_442,
    address: "10.77.0.100",
    reachedAt: "203.0.113.10",
    services: [{ kind: "ovn", host: "c1" }],
  },
];

// test/walkthrough/serving.ts types the rehearsal, and test/soak/docs/aws-resize.test.ts the resize.
it.each([
  ["docs/setup/edges.md", "Choose how an address moves", "Rehearse"],
  ["docs/setup/aws.md", "AWS", "Resize an EC2 instance"],
])("%s has no command outside the sections that tests follow", (path, title, other) => {
  const headings = [other, ...pages.filter((page) => page.path === path).map(({ heading }) => heading)];
  const followed = headings.flatMap((heading) => sectionOf(path, heading).commands);
  expect([...sectionOf(path, title).commands].sort()).toEqual(followed.sort());
});

it.each(pages)(
  "$heading in $path leads to a remap that keeps every connection (X1, X10, X11)",
  { timeout: 900_000 },
  followPage,
);
