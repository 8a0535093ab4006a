/**
 * The ports of channels. They lie in the range from which the kernel gives ports to outgoing sockets, and other versions and
 * firewalls depend on their numbers. So an agent has the kernel reserve them.
 */
import type { ChannelKind } from "../../../core/api/policy.ts";
import { type Link, type LinkId, linkIdMax } from "../../../core/node/state.ts";
import { sshPort } from "../nft/names.ts";

export const vxlanPort = 47_890;

export function wireguardPort(link: LinkId): number {
  return 48_000 + link;
}

const portOfKind: Readonly<Partial<Record<ChannelKind, (link: LinkId) => number>>> = {
  vxlan: () => vxlanPort,
  wireguard: wireguardPort,
  ssh: sshPort,
};

export function portOf({ kind, id }: Pick<Link, "kind" | "id">): number | undefined {
  return portOfKind[kind]?.(id);
}

/** It applies to TCP and UDP, and to both address families. */
export const reservedPortsPath = "net/ipv4/ip_local_reserved_ports";

type Range = readonly [first: number, last: number];

/** Adds the ports of these kinds to a value of the sysctl. Returns the form in which the kernel prints it: "22,80-89". */
export function withChannelPorts(reserved: string, kinds: readonly ChannelKind[]): string {
  const present = (reserved.match(/\d+(?:-\d+)?/g) ?? []).map((text): Range => {
    const [first = 0, last = first] = text.split("-").map(Number);
    return [first, last];
  });
  const wanted = kinds.flatMap((kind): Range[] => {
    const port = portOfKind[kind];
    return port === undefined ? [] : [[port(1), port(linkIdMax)]];
  });
  const merged: Range[] = [];
  for (const [first, last] of [...present, ...wanted].toSorted(([a], [b]) => a - b)) {
    const before = merged.at(-1);
    if (before === undefined || first > before[1] + 1) merged.push([first, last]);
    else merged[merged.length - 1] = [before[0], Math.max(before[1], last)];
  }
  return merged.map(([first, last]) => (first === last ? first : `${first}-${last}`)).join(",");
}
