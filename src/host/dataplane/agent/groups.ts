/**
 * Decides which addresses share their chains. A *group* has the addresses whose rules would differ only in the addresses and the ids
 * of their links: they move between the same hosts, with the same family, channel and policy, and are in the same phase.
 */
import type { IpAddress } from "../../../core/flow/address.ts";
import { type AgentAddress, type AgentState, hostAddressOf, type Link, localEndOf } from "../../../core/node/state.ts";
import { Pools } from "../nft/pools.ts";
import type { AgentHost } from "./agent-host.ts";
import { carriersOf } from "./carriers.ts";
import { membersOf } from "./pool-members.ts";
import type { Group, Grouping } from "./rule-scope.ts";

export const noGrouping: Grouping = { pools: new Pools(), groups: [], groupOf: new Map(), carriers: new Map() };

/** `before`: what the kernel has. */
export function groupingOf(state: AgentState, host: AgentHost, before: Grouping = noGrouping): Grouping {
  const members = membersOf(state);
  const pools = before.pools.with(members);
  const carriers = carriersOf(state.links, host);
  const membersAt = Map.groupBy(members, ({ own }) => own);
  const addressesAt = Map.groupBy(state.addresses, (address) => address.private);
  const linksAt = Map.groupBy(state.links, ({ localPrivate }) => localPrivate);
  const proven = new Set(state.proofs?.map(({ link }) => link));
  const services = [host.passing?.virtualServices, host.passing?.directServices].map((all = []) =>
    Map.groupBy(all, (service) => ("address" in service ? service.address : undefined)),
  );
  const byTraits = Map.groupBy(membersAt.keys(), (own) => {
    const links = linksAt.get(own) ?? [];
    return JSON.stringify([
      addressesAt.get(own)?.map((address) => addressTraits(address, links, host)),
      links.map((link) => [linkTraits(link, host), proven.has(link.id), carriers.get(link.id)?.id]),
      membersAt.get(own)?.map((member) => pools.poolOf(member)?.number),
      services.map((at) => at.get(own)?.map((service) => ({ ...service, address: undefined }))),
    ]);
  });
  const groups = numbered(byTraits, before);
  const groupOf = new Map(groups.flatMap((group) => group.members.map((own) => [own, group] as const)));
  return { pools, groups, groupOf, carriers };
}

/**
 * Addresses that change together keep their number, so a transaction only rewrites their chains. A group that gets further members
 * keeps its rules, because a packet that is under way may meet the old rules with the new verdict.
 */
function numbered(byTraits: ReadonlyMap<string, readonly IpAddress[]>, before: Grouping): Group[] {
  const known = new Map(before.groups.map(({ traits, number }) => [traits, number]));
  const free = new Set(before.groups.filter(({ traits }) => !byTraits.has(traits)));
  let lastNumber = Math.max(0, ...known.values());
  return Array.from(byTraits, ([traits, members]) => {
    const [earlier, ...others] = new Set(members.map((own) => before.groupOf.get(own)));
    const inPlace = (): number | undefined =>
      earlier !== undefined && others.length === 0 && free.delete(earlier) ? earlier.number : undefined;
    return { number: known.get(traits) ?? inPlace() ?? ++lastNumber, traits, members };
  });
}

/** Leaves out only the fields that no rule shows. So a new field divides groups until it is listed here. */
function addressTraits(address: AgentAddress, links: readonly Link[], { deviceOf }: AgentHost): unknown {
  const { egress, follows, generation, cuts, closeIdleMs, compared } = address;
  const indexOf = (id: number): number => links.findIndex((link) => link.id === id);
  return {
    ...address,
    ...{ address: undefined, private: undefined, layout: undefined, keptBy: undefined },
    ...{ cuts: cuts !== undefined, closeIdleMs: closeIdleMs !== undefined, compared: !!compared },
    device: deviceOf.get(hostAddressOf(address)),
    // The marks of an owner's connections have it.
    generation: egress.kind === "normal" ? undefined : `${generation}`,
    egress: egress.kind === "normal" ? egress : { ...egress, link: indexOf(egress.link) },
    follows: follows.map(({ link, ownerPrivate: _own, loadId: _id, loadAtLeast: _least, ...follow }) => ({
      ...follow,
      link: indexOf(link),
    })),
  };
}

/** Behind gateways each link has its own peer address. */
function linkTraits(link: Link, { deviceOf, neighbours }: AgentHost): unknown {
  return {
    ...link,
    ...{ id: undefined, localPrivate: undefined, peerKey: undefined, peerEndpoint: undefined },
    peerPrivate: link.hostAddress && link.peerPrivate,
    device: deviceOf.get(localEndOf(link)),
    neighbour: neighbours?.get(link.peerPrivate) ?? link.peerLinkAddress,
  };
}
