/**
 * Rules for a host's own containers that are clients of an address on the host.
 *
 * While another host has the address, this host forwards their packets, and usually masquerades them. So the server knows such a
 * connection by this host's address, and only connection tracking knows the container.
 */

import { type AgentAddress, hasSwitched, type Link, type LinkId } from "../../../core/node/state.ts";
import type { HookChain, Rule } from "../nft/hook-chains.ts";
import { connectionMark } from "../nft/mark.ts";
import { setName } from "../nft/names.ts";
import { previousHolder } from "./new-flows.ts";
import { isFresh } from "./own-opens.ts";
import { fromAttached } from "./passing-host.ts";
import { pureSyn, type RuleScope } from "./rule-scope.ts";

const isMasqueraded = "ct direction original ct status & (snat | dnat) == snat";
const isFirstPacket = "ct status ! confirmed";
/** nft 1.0 would list these rules without `meta l4proto tcp`, and then refuse to load its own listing. */
const isTcp = "tcp dport != 0";
const containerDevices = ["bridge", "veth"] as const;

const isAway = ({ onHost }: AgentAddress): boolean => onHost !== undefined && onHost.announce === undefined;
const hasLeft = (address: AgentAddress): boolean => isAway(address) && hasSwitched(address.egress);

/** For the prerouting hook, after the host's NAT. The host delivers the packets that these rules don't take. */
export function passContainers(scope: RuleScope): Rule[] {
  const { saddr, daddr } = scope.words;
  const isContainer = fromAttached(scope, saddr);
  if (isContainer === undefined) return [];
  const addresses = scope.state.addresses.filter(({ onHost }) => onHost !== undefined);
  const pass = (address: AgentAddress): string[] => [
    ...(isAway(address) ? [`${isMasqueraded} accept`] : toOwners(scope, address)),
    ...(hasLeft(address) ? toHolder(scope, address) : []),
  ];
  // The kernel would not route a packet from an address of its own. The address returns after the routing.
  const asOwner = ({ peerPrivate }: Link): string => `${saddr} set ${peerPrivate} accept`;
  const followed = scope.followedLinks.filter((link) => tracksAnswers(scope, link));
  return [
    ...scope.byLink("answers", scope.markKey("returned"), followed, asOwner, "ct state != untracked"),
    ...scope.byAddress("containers", daddr, addresses, pass, isContainer),
  ];
}

/** Holder: follows the TCP connections that its containers have opened before the move. It masquerades no later ones. */
function toOwners(scope: RuleScope, address: AgentAddress): string[] {
  const { daddr } = scope.words;
  const flow = `${daddr} . ct reply ${daddr} . ct reply proto-dst . tcp dport`;
  const follow = (link: LinkId, condition = ""): string =>
    `${isTcp} ${isMasqueraded} ${condition}goto ${scope.chain("own_client_link", link)}`;
  const previous = previousHolder(address);
  const known = address.follows
    .filter((owner) => owner !== previous)
    .flatMap(({ link }) =>
      (["follow", "learnt", "half", "closing"] as const).map((kind) =>
        follow(link, `${flow} ${scope.set(setName.ofLink(kind, link))} `),
      ),
    );
  return previous === undefined ? known : [...known, follow(previous.link)];
}

/** Holder, for datagrams of unknown flows: the older flows of its containers have passed this host, so these flows are new. */
export function keepContainersFlows(scope: RuleScope, { onHost }: AgentAddress): string[] {
  const isContainer = onHost && fromAttached(scope, scope.words.saddr);
  return isContainer === undefined ? [] : [`${isContainer} accept`];
}

/** Owner: leaves new flows to the host's routes, as after the drain. If it served them, the drain might never end. */
function toHolder(scope: RuleScope, address: AgentAddress): string[] {
  const opening = containerDevices.flatMap((kind) =>
    [pureSyn, "meta l4proto udp"].map((packet) => `meta iifkind "${kind}" ${packet} ${isFirstPacket} accept`),
  );
  return [`${isFresh(scope, address)} accept`, ...opening];
}

/** Owner: marks those flows, so that neither the rules nor the agent take them for flows of this host. */
export function notePassedContainers(scope: RuleScope): HookChain {
  const { saddr, daddr } = scope.words;
  const isContainer = fromAttached(scope, saddr);
  const left = isContainer === undefined ? [] : scope.state.addresses.filter(hasLeft);
  const note = ({ generation }: AgentAddress): string =>
    scope.setConnectionMark(connectionMark(scope.host.marks, "new", generation));
  return {
    name: "forward_containers",
    hook: "type filter hook forward priority mangle",
    rules: scope.byAddress("passed", daddr, left, note, `${isFirstPacket} ${isContainer}`),
  };
}

/** Owner, in the chain for sent packets: the holder's answers to those flows only pass through this host. */
export function acceptPassedAnswers(scope: RuleScope, address: AgentAddress): string[] {
  const mayPass = hasLeft(address) && fromAttached(scope, scope.words.saddr) !== undefined;
  return mayPass ? [`ct direction reply ${isFresh(scope, address)} accept`] : [];
}

/** Holder, after its NAT: the owner knows a container's connection by its masqueraded source. */
export function keepMasqueraded(scope: RuleScope): string[] {
  const isContainer = fromAttached(scope, `ct original ${scope.words.saddr}`);
  return isContainer === undefined ? [] : [`${isMasqueraded} ${isContainer} accept`];
}

/** Holder: whether the link's return traffic for this host must meet connection tracking, which passes it to the containers. */
export function tracksAnswers(scope: RuleScope, { hostAddress }: Link): boolean {
  return hostAddress !== undefined && fromAttached(scope, scope.words.saddr) !== undefined;
}
