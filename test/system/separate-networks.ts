/** Separates the two instances of a lab, so that they reach each other only through a router outside the fabric. */
import { runCommand } from "../../services/lab/command.ts";
import { addressesOf, type LabFixture } from "./lab-fixture.ts";

export type Family = keyof typeof addressesOf;
export const instances = ["vm-a", "vm-b"] as const;
type Instance = (typeof instances)[number];

/** `narrow`: a prefix of this length around vm-a's private address does not contain vm-b's. */
const plans = {
  ipv4: { start: "172.30.", joint: ".", all: "172.30.0.0/16", length: 24, narrow: 28, flags: "" },
  ipv6: { start: "fd30:", joint: "::", all: "fd30::/16", length: 64, narrow: 124, flags: "nodad" },
} as const;

/** Adds a rule for frames between the two instances to the fabric's switch. */
export async function filterBetween(fixture: LabFixture, rule: string): Promise<void> {
  const { hosts, fabricNamespace } = fixture.lab.plan;
  const cables = hosts.filter(({ role }) => role === "instance").flatMap((host) => host.cables);
  const ports = `{ ${cables.map(({ port }) => `"${port}"`).join(", ")} }`;
  const chain = `chain forward { type filter hook forward priority 0; iifname ${ports} oifname ${ports} ${rule}; }`;
  await runCommand("ip", ["netns", "exec", fabricNamespace, "nft", `table bridge between { ${chain}; }`]);
}

/** A script for vm-a, after which the private addresses of the instances are not on one link. */
export function narrowScript(family: Family): string {
  const { length, narrow, flags } = plans[family];
  const address = addressesOf[family].privateOf["vm-a"];
  return `echo 1 >/proc/sys/net/ipv4/conf/eth0/promote_secondaries
ip address del ${address}/${length} dev eth0
ip address add ${address}/${narrow} dev eth0 ${flags}`;
}

export function tunnelAddressOf(host: Instance, family: Family): string {
  return addressIn(host, family, 2);
}

/** A script for an instance that gives it a network of its own with a small MTU. `router` is a namespace. */
export function uplinkScript(host: Instance, router: string): string {
  const addressing = (["ipv4", "ipv6"] as const).map((family) => {
    const { all, length, flags } = plans[family];
    return `ip address add ${tunnelAddressOf(host, family)}/${length} dev wan ${flags}
ip -n ${router} address add ${addressIn(host, family, 1)}/${length} dev ${host} ${flags}
ip route add ${all} via ${addressIn(host, family, 1)}`;
  });
  return `ip netns exec ${router} sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
ip link add wan mtu 1300 up type veth peer name ${host} mtu 1300 netns ${router}
ip -n ${router} link set ${host} up
${addressing.join("\n")}`;
}

function addressIn(host: Instance, family: Family, number: number): string {
  const { start, joint } = plans[family];
  return `${start}${instances.indexOf(host) + 1}${joint}${number}`;
}
