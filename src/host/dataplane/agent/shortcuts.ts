/**
 * Rules that let the most common packets of a drain leave a chain early. Each does in one rule what later rules of its chain
 * would do for the same packet. test/system/kernel/rule-counts.test.ts counts what remains.
 */
import { type AgentAddress, hasSwitched, type Link } from "../../../core/node/state.ts";
import { arrivedMark } from "../nft/mark.ts";
import { counterName } from "../nft/names.ts";
import { markEgress } from "./carriers.ts";
import { awaitedFlip } from "./edge-rules.ts";
import { mayTranslate, notAttached } from "./passing-host.ts";
import type { RuleScope } from "./rule-scope.ts";
import { dropCutDatagrams, noteOwnFlows, renewAnswered } from "./udp-rules.ts";

/**
 * Whether this host only drains its own sockets, through direct channels. It forwards none of their packets, and no rule
 * changes one after routing. So the rules of two base chains can share one, on the way in and on the way out.
 */
export function onlyDrainsSockets(scope: RuleScope): boolean {
  const { addresses, links } = scope.state;
  return (
    links.length > 0 &&
    !mayTranslate(scope) &&
    links.every(({ ownerEnd, kind }) => ownerEnd && kind === "direct") &&
    addresses.every(({ egress }) => egress.kind !== "relay" && egress.kind !== "relayed")
  );
}

/** Owner, in place of the chain for arrivals: takes a client's packet that `arrives` matches. */
export function takeFollowed(scope: RuleScope, link: Link, arrives: string): string[] {
  if (dropCutDatagrams(scope, link.id).length > 0) return [];
  const take = `${scope.setMark(arrivedMark(scope.host.marks))} ${scope.count(counterName("followed", link.id), scope.words.daddr)} accept`;
  return [`${arrives} ${scope.words.saddr} != ${scope.state.probeSource} ${take}`];
}

/** Owner, in place of the egress chain: sends a reply to a client into the channel. This host has not opened its flow. */
export function returnReply(scope: RuleScope, address: AgentAddress): string[] {
  const { saddr } = scope.words;
  const { egress, moving, cut } = address;
  if (egress.kind !== "channel" || moving !== undefined || cut || awaitedFlip(address) !== undefined) return [];
  const reply = `ct direction reply${notAttached(scope)}`;
  return markEgress(
    scope,
    egress.link,
    saddr,
    reply,
    `${scope.count(counterName("returned", egress.link), saddr)} accept`,
  );
}

/** Holder or owner, after its NAT: notes the flow of an answer. The rules for new flows and questions don't concern it. */
export function noteAnswer(scope: RuleScope, address: AgentAddress): string[] {
  const answer = "meta l4proto udp ct direction reply";
  if (hasSwitched(address.egress)) return renewAnswered(scope, address, answer);
  if (address.follows.length !== 1) return [];
  return noteOwnFlows(scope, address).map((note) => `${answer} ${note} accept`);
}
