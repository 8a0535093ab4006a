/** The desired states of a host whose addresses drain to or from one peer, each address in a phase of its own. */
import type { IpAddress } from "../../src/core/flow/address.ts";
import type { AgentAddress, AgentState, Link } from "../../src/core/node/state.ts";
import { agentState, follow, ip, plain, targetLink } from "../unit/host/dataplane/agent-states.ts";
import { prefix } from "../unit/host/dataplane/gateway-states.ts";

export const forms = ["behind gateways", "on a LAN"] as const;
export type Form = (typeof forms)[number];

export const targetPhases = ["preparing", "following", "draining", "dropping"] as const;
export const sourcePhases = ["linked", "armed", "switched", "watched"] as const;
/** An address that is `absent` is not in the state. One that is `dropping` drains with the policy `unknown: drop`. */
export type Phase = (typeof targetPhases | typeof sourcePhases)[number] | "absent" | "resting";

export const hostAddress: IpAddress = targetLink.localPrivate;
export const peerAddress: IpAddress = targetLink.peerPrivate;
export const peerLinkAddress: string = targetLink.peerLinkAddress;
/** Behind gateways, the peer has all of these addresses. */
export const peerNetwork = "10.77.128.0/17";

/** Addresses and links are numbered from 1. */
const numbered = (network: string, first: number, id: number): IpAddress =>
  ip(`${network}.${first + Math.floor(id / 250)}.${1 + (id % 250)}`);

export const publicOf = (id: number): IpAddress => numbered("203.0", 113, id);

/** The address that the packets have at the host. */
export function ownOf(form: Form, id: number): IpAddress {
  return form === "on a LAN" ? publicOf(id) : numbered("10.77", 1, id);
}

/** The address that the packets have at the peer. */
export function servedOf(form: Form, id: number): IpAddress {
  return form === "on a LAN" ? publicOf(id) : numbered("10.77", 129, id);
}

/** The first phase is that of address 1. */
export function drainState(form: Form, phases: readonly Phase[]): AgentState {
  const addresses = phases.flatMap((phase, index) => addressIn(phase, form, index + 1) ?? []);
  const links = phases.flatMap((phase, index) => linkIn(phase, form, index + 1) ?? []);
  return { ...agentState(addresses, links), fabric: [prefix("10.77.0.0/16")] };
}

function linkIn(phase: Phase, form: Form, id: number): Link | undefined {
  if (phase === "absent" || phase === "resting") return undefined;
  const ends = form === "on a LAN" ? { hostAddress } : { peerPrivate: servedOf(form, id) };
  const ownerEnd = sourcePhases.some((one) => one === phase);
  return { ...targetLink, id, localPrivate: ownOf(form, id), ...ends, ownerEnd };
}

function addressIn(phase: Phase, form: Form, id: number): AgentAddress | undefined {
  if (phase === "absent" || phase === "preparing") return undefined;
  const followed = { ...follow, link: id, ownerPrivate: servedOf(form, id) };
  const changes: Record<typeof phase, Partial<AgentAddress>> = {
    resting: {},
    following: { holdOpens: true, follows: [followed] },
    draining: { follows: [{ ...followed, settled: true }] },
    dropping: { follows: [{ ...followed, settled: true, unknown: "drop" }] },
    linked: {},
    armed: { egress: { kind: "armed", link: id } },
    switched: { egress: { kind: "channel", link: id } },
    watched: { egress: { kind: "channel", link: id }, watchDrain: true },
  };
  const isAnnounced = !["following", "switched", "watched"].includes(phase);
  const onHost = { hostAddress, ...(isAnnounced && { announce: "lan" as const }) };
  return {
    ...plain,
    address: publicOf(id),
    private: ownOf(form, id),
    ...(form === "on a LAN" && { onHost }),
    ...changes[phase],
  };
}
