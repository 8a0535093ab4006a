/**
 * The table that lets a tunnel take packets only from its peers.
 *
 * Linux's VXLAN takes frames from any sender. So these rules mark a peer's outer packet, and the inner packet inherits the mark.
 * The device drops all others with a tc filter, which stays when the table is removed. GRE and IP in IP compare the outer
 * addresses themselves. WireGuard and SSH have keys.
 */
import { type AddressFamily, familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { fnv1a32 } from "../../../core/flow/shard.ts";
import { formatMark } from "./mark.ts";
import { oneOf } from "./one-of.ts";
import { familyWords, wordsOf } from "./rule-family.ts";
import type { Chain } from "./table-update.ts";

/** Each has a table of its own, because they can run in different processes. */
export const tunnelUsers = ["floating", "channel", "services"] as const;
export type TunnelUser = (typeof tunnelUsers)[number];
export const tunnelFilterTable = (user: TunnelUser): string => `inet baton_${user}_tunnels`;

/** A packet has it only from the end of the input hook to the beginning of prerouting, so it needs no bits of its own. */
export const peerMark = 0xb000_0003;

/** The packets that carry a tunnel without keys. */
export type OuterPackets = { readonly local: IpAddress; readonly peers: readonly IpAddress[] } & (
  | { readonly kind: "vxlan"; readonly port: number }
  | { readonly kind: "gre" | "ipip" }
);

export interface FilteredTunnel {
  readonly device: string;
  /** Of the inner packets. */
  readonly families: readonly AddressFamily[];
  /** If no other table checks the inner packets: their only destinations. All are of one family. */
  readonly destinations?: readonly IpAddress[] | undefined;
  /** Absent for a tunnel with keys. */
  readonly outer?: OuterPackets | undefined;
}

/** From router solicitation to redirect. The tunnels' neighbours are static. */
const isNeighbourDiscovery = "icmpv6 type 133-137";

export function outerProtocol({ kind, local }: OuterPackets): number {
  return { vxlan: 17, gre: 47, ipip: familyOf(local) === 4 ? 4 : 41 }[kind];
}

const carries = (outer: OuterPackets): string =>
  outer.kind === "vxlan" ? `udp dport ${outer.port}` : `meta l4proto ${outerProtocol(outer)}`;

/** The name of the last chain is a digest of the rules. It distinguishes the table from an older copy. */
export function tunnelFilterChains(tunnels: readonly FilteredTunnel[]): Chain[] {
  const outers = tunnels.flatMap(({ outer }) => outer ?? []);
  const chains = [...received(outers.filter(({ kind }) => kind === "vxlan")), ...forwarded(outers), ...inner(tunnels)]
    .filter(({ rules }) => rules.length > 0)
    .map((chain) => ({ ...chain, rules: [...new Set(chain.rules)] }));
  return [...chains, { name: `digest_${fnv1a32(JSON.stringify(chains)).toString(16)}`, rules: [] }];
}

function received(outers: readonly OuterPackets[]): Chain[] {
  const admit = (outer: OuterPackets): string => {
    const { saddr, daddr } = wordsOf(outer.local);
    return `${saddr} ${oneOf(outer.peers)} ${daddr} ${outer.local} meta mark set ${formatMark(peerMark)} accept`;
  };
  return [
    {
      name: "input",
      // After the host's firewall, which may replace the mark.
      hook: "type filter hook input priority 10000",
      rules: outers.map((outer) => `${carries(outer)} goto outer`),
    },
    {
      name: "outer",
      rules: [
        ...outers.filter(({ peers }) => peers.length > 0).map(admit),
        ...outers.map(({ local }) => `${wordsOf(local).isFamily} counter drop`),
      ],
    },
  ];
}

/** The host's NAT would give a container's packet the source that the peer trusts. This hook sees the final destination. */
function forwarded(all: readonly OuterPackets[]): Chain[] {
  const outers = all.filter(({ peers }) => peers.length > 0);
  const groups = Map.groupBy(outers, (outer) => `${carries(outer)} ${wordsOf(outer.local).daddr}`);
  const rules = [...groups].map(
    ([match, group]) => `${match} ${oneOf([...new Set(group.flatMap(({ peers }) => peers))])} counter drop`,
  );
  return [{ name: "forward", hook: "type filter hook forward priority raw", rules }];
}

function inner(tunnels: readonly FilteredTunnel[]): Chain[] {
  const from = (some: readonly FilteredTunnel[], rule: string): string[] =>
    some.length === 0 ? [] : [`iifname ${oneOf(some.map(({ device }) => `"${device}"`))} ${rule}`];
  const otherFamilies = Object.values(familyWords).flatMap(({ family, isFamily }) =>
    from(
      tunnels.filter(({ families }) => !families.includes(family)),
      `${isFamily} drop`,
    ),
  );
  const otherDestinations = tunnels.flatMap((tunnel) => {
    const [first, ...more] = tunnel.destinations ?? [];
    return first === undefined ? [] : from([tunnel], `${wordsOf(first).daddr} != ${oneOf([first, ...more])} drop`);
  });
  return [
    // Before reassembly, and before the rules of other programs.
    { name: "prerouting", hook: "type filter hook prerouting priority -10000", rules: from(tunnels, "goto unpacked") },
    {
      name: "unpacked",
      rules: [
        `meta mark ${formatMark(peerMark)} meta mark set 0`,
        ...otherFamilies,
        ...otherDestinations,
        `${isNeighbourDiscovery} drop`,
      ],
    },
  ];
}
