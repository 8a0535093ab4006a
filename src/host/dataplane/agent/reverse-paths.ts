/** Replaces the strict reverse-path filters (rp_filter 1) that would drop packets of old connections on a host with several devices. */

import { familyOf, type Prefix, prefixContains } from "../../../core/flow/address.ts";
import { type Link, localEndOf } from "../../../core/node/state.ts";
import type { HookChain } from "../nft/hook-chains.ts";
import type { ForwardingHost, Sysctl } from "../nft/ipv6-forwarding.ts";
import { arrivedMark, formatMark, packetMark } from "../nft/mark.ts";
import { oneOf } from "../nft/one-of.ts";
import type { LoosenedDevice } from "./agent-host.ts";
import { type AddressedDevice, clientDevices } from "./client-devices.ts";
import type { RuleScope } from "./rule-scope.ts";

interface Host extends ForwardingHost {
  readonly devices?: readonly AddressedDevice[];
  readonly rules: readonly { readonly source?: Prefix }[];
}

const beforeRouting = 2_147_483_645;
const askedAddress = "ct original ip daddr";

const pathOf = (device: string): string => `net/ipv4/conf/${device}/rp_filter`;

/** The kernel uses the higher of the two values. */
export function hasStrictFilter(device: string, read: (path: string) => string | undefined): boolean {
  return Math.max(...["all", device].map((name) => Number(read(pathOf(name)) ?? 0))) === 1;
}

export function looseFilter({ name }: LoosenedDevice): Sysctl {
  return { path: pathOf(name), value: "2" };
}

export function devicesToLoosen(links: readonly Link[], host: Host): LoosenedDevice[] {
  const all = clientDevices(host.devices ?? []);
  if (all.length < 2) return [];
  const devices = links.flatMap((link): readonly string[] => {
    const own = host.deviceOf.get(localEndOf(link));
    if (own === undefined || familyOf(link.localPrivate) === 6) return [];
    const isOnHost = link.hostAddress !== undefined;
    // A direct channel brings the clients' packets to the owner's private device.
    if (link.ownerEnd) return link.kind === "direct" && isOnHost ? [own] : [];
    // The holder routes a packet with the owner's address, so the filter misses a rule that selects a table by its own.
    const differs = ({ source }: Host["rules"][number]): boolean =>
      source !== undefined && prefixContains(source, link.localPrivate) !== prefixContains(source, link.peerPrivate);
    if (!host.rules.some(differs)) return [];
    return isOnHost ? all : [own];
  });
  return [...new Set(devices)]
    .filter((device) => hasStrictFilter(device, host.originalSysctl))
    .map((name) => ({
      name,
      usesMarks: ["all", name].some((each) => host.originalSysctl(`net/ipv4/conf/${each}/src_valid_mark`) === "1"),
    }));
}

/** Applies the strict filter to all packets but the channels' (invariant D45). Like the kernel's, it comes after the host's NAT. */
export function strictFilterChains(scope: RuleScope): HookChain[] {
  const { marks, loosenedDevices = [], filteringBridges = [] } = scope.host;
  if (loosenedDevices.length === 0) return [];
  const ofChannels = scope.state.links.flatMap(({ id, ownerEnd }) =>
    ownerEnd ? arrivedMark(marks) : [packetMark(marks, "followed", id), packetMark(marks, "returned", id)],
  );
  const rules = [
    `meta mark & ${formatMark(marks.mask)} == ${oneOf([...new Set(ofChannels)].map(formatMark))} accept`,
    // Other programs may have replaced the mark.
    ...scope.byLink(
      "arrived",
      scope.ownKey(askedAddress),
      scope.ownedLinks.filter(({ localPrivate }) => familyOf(localPrivate) === 4),
      (link) =>
        link.kind === "direct"
          ? `${scope.fromPeer(link)} accept`
          : `${askedAddress} . iifname ${scope.table("own_devices", link.id)} accept`,
    ),
    ...filteringBridges.map(({ name, linkAddress }) => `iifname "${name}" ether daddr != ${linkAddress} accept`),
    ...loosenedDevices.map(
      ({ name, usesMarks }) =>
        `meta nfproto ipv4 iifname "${name}" fib saddr . ${usesMarks ? "mark . " : ""}iif oif missing meta ipsec missing drop`,
    ),
  ];
  return [{ name: "prerouting_strict", hook: `type filter hook prerouting priority ${beforeRouting}`, rules }];
}
