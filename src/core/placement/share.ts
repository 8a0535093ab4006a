/**
 * Computes the share of the copies that each member should hold, and how far it may deviate from that.
 *
 * In consistent hashing with bounded loads (Mirrokni, Thorup, Zadimoghaddam, 2016), no member holds more than 1+ε times
 * its share. Here, shares depend on the members' sizes, and there is also a lower bound, below which a member gets more
 * copies. Nothing moves while a member is between the bounds. The members of one host together get at most one copy of each
 * shard, unless there is no other host.
 */
import { type Candidate, hostOf, sizeOf } from "./candidate.ts";

export interface Share {
  /** The exact share, not rounded. */
  readonly fair: number;
  /** Copies beyond this number are handed over. */
  readonly most: number;
  /** With fewer copies, the member gets more. */
  readonly least: number;
}

export interface Shares {
  /** Primaries and standbys together. */
  readonly copies: ReadonlyMap<string, Share>;
  readonly primaries: ReadonlyMap<string, Share>;
}

/** Share of a member that is not in {@link Shares}. */
export const noShare: Share = { fair: 0, most: 0, least: 0 };

export function sharesOf(members: readonly Candidate[], shards: number, slack: number): Shares {
  const hosts = [...Map.groupBy(members, hostOf).values()];
  const groups = hosts.length > 1 ? hosts : members.map((member) => [member]);
  const copies = shards * Math.min(2, members.length);
  return { copies: divide(groups, copies, shards, slack), primaries: divide(groups, shards, shards, slack) };
}

type Group = readonly Candidate[];

/**
 * Divides `total` copies by size. A group's share is at most `each`, one copy of every shard; the rest of a large group's
 * part goes to the others.
 */
function divide(groups: readonly Group[], total: number, each: number, slack: number): Map<string, Share> {
  const shares = new Map<string, Share>();
  let rest = groups.toSorted((a, b) => totalSize(b) - totalSize(a));
  let left = total;
  while (rest.length > 0) {
    const size = totalSize(rest.flat());
    const [largest = []] = rest;
    const isFull = (left * totalSize(largest)) / size > each;
    for (const member of isFull ? largest : rest.flat()) {
      const fair = isFull
        ? each * (sizeOf(member) / totalSize(largest))
        : Math.min(each, (left * sizeOf(member)) / size);
      const most = Math.min(each, Math.ceil(fair * (1 + slack)));
      shares.set(member.name, { fair, most, least: Math.floor(fair * (1 - slack)) });
    }
    left -= isFull ? each : left;
    rest = isFull ? rest.slice(1) : [];
  }
  return shares;
}

function totalSize(group: Group): number {
  return group.reduce((sum, member) => sum + sizeOf(member), 0);
}
