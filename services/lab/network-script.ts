/**
 * Generates the iproute2 and shell commands that create the lab's network; network.ts runs them.
 *
 * Both ends of each veth pair are created inside the lab's namespaces, so that the machine's own network never contains
 * any part of the lab.
 */
import type { Cable, Host, LabPlan, NetworkName } from "./plan.ts";

export const bridgeOf: Readonly<Record<NetworkName, string>> = {
  fabric: "br-fabric",
  clients: "br-clients",
  uplink: "br-uplink",
};

const childSocketTable = "/proc/sys/net/ipv4/tcp_child_ehash_entries";

/**
 * A shell command after which every namespace that is created from this one has a table of TCP sockets of its own, as a
 * machine has. With one shared table, a host that lists its sockets visits those of all hosts. Linux 6.1 added the setting.
 */
export const separateSocketTables = `[ ! -e ${childSocketTable} ] || echo 65536 >${childSocketTable}`;

/** Name of the nftables ruleset that packaging/systemd loads on such a host before its network is up. */
export function gateOf(host: Host): "agent-gate.nft" | "gateway-gate.nft" | undefined {
  if (host.role === "instance") return "agent-gate.nft";
  return host.role === "gateway" ? "gateway-gate.nft" : undefined;
}

/**
 * Returns `ip -batch` lines that create the veth pairs of these hosts. The namespaces of the hosts and of the fabric
 * must exist.
 */
export function cableLines(plan: LabPlan, hosts: readonly Host[]): readonly string[] {
  return hosts.flatMap((host) =>
    host.cables.map(
      (cable) =>
        `link add ${cable.device} mtu ${cable.mtu} address ${cable.linkAddress} netns ${host.namespace} ` +
        `type veth peer name ${cable.port} mtu ${cable.mtu} netns ${plan.fabricNamespace}`,
    ),
  );
}

/** Returns `ip -batch` lines for the fabric's namespace that create the bridges. */
export function bridgeLines(plan: LabPlan): readonly string[] {
  const { mtu, clientMtu } = plan.options;
  const networks = ["fabric", "clients", ...(plan.options.hosts === "real" ? (["uplink"] as const) : [])] as const;
  return [
    "link set lo up",
    ...networks.map(
      (name) =>
        `link add ${bridgeOf[name]} mtu ${name === "fabric" ? mtu : clientMtu} type bridge stp_state 0 mcast_snooping 0`,
    ),
    ...networks.map((name) => `link set ${bridgeOf[name]} up`),
  ];
}

/** Returns `ip -batch` lines for the fabric's namespace that attach these hosts to the bridges. */
export function portLines(hosts: readonly Host[]): readonly string[] {
  return hosts.flatMap((host) =>
    host.cables.map((cable) => `link set ${cable.port} master ${bridgeOf[cable.network]} up`),
  );
}

/**
 * Returns `ip -batch` lines for the fabric's namespace that disconnect a host. Deleting one end of a veth pair deletes
 * both.
 */
export function unplugLines(host: Host): readonly string[] {
  return host.cables.map((cable) => `link del ${cable.port}`);
}

/** Returns a shell script for the host's namespace that sets its sysctls, addresses and routes. */
export function hostScript(host: Host): string {
  const sysctls = sysctlsOf(host).map(([key, value]) => `echo ${value} >/proc/sys/net/${key}`);
  return [
    "set -e",
    ...sysctls,
    "ip -batch - <<'END'",
    "link set lo up",
    ...host.cables.flatMap((cable) => addressLines(host, cable)),
    ...(host.routes ?? []),
    ...defaultRoutes(host),
    "END",
    "",
  ].join("\n");
}

/**
 * A new namespace copies the IPv4 sysctls of the machine. The lab sets all that it depends on, so that it behaves the
 * same everywhere. The values are the kernel's defaults, except rp_filter, which is 2 as on Debian, and multipath
 * hashing, which includes ports.
 */
function sysctlsOf(host: Host): readonly (readonly [string, string | number])[] {
  const devices = ["all", "default", ...host.cables.map((cable) => cable.device)];
  const forwarding = host.forwards ? 1 : 0;
  return [
    ["ipv4/ip_forward", forwarding],
    ["ipv6/conf/all/forwarding", forwarding],
    ["ipv4/fib_multipath_hash_policy", 1],
    ["ipv6/fib_multipath_hash_policy", 1],
    ...(host.bindsAnyAddress ? ["ipv4", "ipv6"].map((family) => [`${family}/ip_nonlocal_bind`, 1] as const) : []),
    ...devices.flatMap((device) => [
      [`ipv4/conf/${device}/rp_filter`, host.filtersStrictly ? 1 : 2] as const,
      [`ipv4/conf/${device}/send_redirects`, host.sendsNoRedirects ? 0 : 1] as const,
      [`ipv4/conf/${device}/accept_redirects`, host.forwards ? 0 : 1] as const,
      // A router finds no neighbour while its link-local address waits for duplicate detection.
      [`ipv6/conf/${device}/accept_dad`, 0] as const,
    ]),
  ];
}

/** The kernel prefers the oldest IPv4 address of a device as source, but the newest IPv6 address. */
function addressLines({ families, ipv4PrefixLength = 24 }: Host, { device, numbers }: Cable): readonly string[] {
  const lines = {
    ipv4: numbers.map(({ ipv4 }) => `addr add ${ipv4}/${ipv4PrefixLength} dev ${device}`),
    ipv6: numbers.map(({ ipv6 }) => `addr add ${ipv6}/64 dev ${device} nodad`).reverse(),
  };
  return [`link set ${device} up`, ...families.flatMap((family) => lines[family])];
}

function defaultRoutes(host: Host): readonly string[] {
  if (host.defaultVia.length === 0) return [];
  return host.families.map((family) => {
    const hops = host.defaultVia.map((via) => `via ${via[family]}`);
    const target = hops.length === 1 ? hops.join("") : hops.map((hop) => `nexthop ${hop}`).join(" ");
    return `route add ${family === "ipv4" ? "0.0.0.0/0" : "::/0"} ${target}`;
  });
}
