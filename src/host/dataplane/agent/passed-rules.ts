/**
 * Counts the packets of a link that have passed a host: at the last netfilter hook, after every firewall. The rules that
 * handle the packets count them at the first one. A difference shows that the host drops them (SPEC R20).
 *
 * A packet that is counted too often only hides a loss, but one that is missed would look lost. So these rules match
 * addresses where they can, because other software may replace marks.
 */

import type { IpAddress } from "../../../core/flow/address.ts";
import { type Link, servedAtPeer } from "../../../core/node/state.ts";
import { each, type HookChain, onlyFor, type Rule } from "../nft/hook-chains.ts";
import { arrivedMark, packetMark } from "../nft/mark.ts";
import { chainFor, counterName } from "../nft/names.ts";
import { holderBehind } from "./new-flows.ts";
import { mayTranslate } from "./passing-host.ts";
import type { RuleScope } from "./rule-scope.ts";

/** Only the confirmation of connection tracking comes later. */
const lastPriority = 2_147_483_646;
/** The kernel refuses a rule with more than 128 expressions, and the match needs some. */
const countersPerRule = 64;

interface Count {
  readonly match: string;
  readonly counter: string;
  readonly verdict: string;
}

/** `noted`: the private addresses whose counted packets go on to their chain for sent packets. */
export function passedChains(scope: RuleScope, noted: readonly IpAddress[]): HookChain[] {
  const { saddr, daddr } = scope.words;
  const draining = scope.state.links.filter((link) => !isBehindRelay(scope, link));
  const owned = draining.filter(({ ownerEnd }) => ownerEnd);
  const held = draining.filter((link) => scope.follows(link));
  const local = owned.map((link) => delivered(scope, link, `${daddr} ${link.localPrivate} ${isClient(scope, saddr)}`));
  const translated = mayTranslate(scope) ? deliveredTranslated(scope, owned) : [];
  const isNoted = new Set(noted);
  const sent = owned.map((link) => {
    const verdict = isNoted.has(link.localPrivate) ? `goto ${scope.chain("sent", link.localPrivate)}` : "accept";
    return count(`${saddr} ${link.localPrivate} ${isClient(scope, daddr)}`, "back", link, verdict);
  });
  // Programs on a holder may be old clients of an address that it has itself.
  const toOwnClients = held.filter(({ hostAddress }) => hostAddress !== undefined).map((link) => returned(scope, link));
  const chain = (hook: string, rules: readonly Rule[]): HookChain => ({
    name: `${hook}_passed`,
    hook: `type filter hook ${hook} priority ${lastPriority}`,
    rules,
  });
  return [
    chain("input", [...counting("own_clients", toOwnClients), ...counting("local", local), ...translated]),
    chain("postrouting", [
      ...counting(
        "on",
        held.map((link) => forwarded(scope, link)),
      ),
      ...counting(
        "back",
        held.map((link) => returned(scope, link)),
      ),
      ...translated,
      ...counting("sent", sent),
    ]),
  ];
}

/** Proofs and probes don't count. They have no entry in connection tracking. */
function isNoProbe({ state }: RuleScope, end: string): string {
  return `${end} != ${state.probeSource}`;
}

function isClient(scope: RuleScope, end: string): string {
  return `${scope.outsideFabric(end)} ${isNoProbe(scope, end)}`;
}

/** The link between a relay and its holder carries new connections, and stays after the drain. */
function isBehindRelay(scope: RuleScope, { id, localPrivate }: Link): boolean {
  return scope
    .addressesAt(localPrivate)
    .some(
      (address) =>
        holderBehind(address)?.link === id || (address.egress.kind === "relayed" && address.egress.link === id),
    );
}

function count(match: string, way: "on" | "back", { id }: Link, verdict = "accept"): Count {
  return { match, counter: `counter name ${counterName(`passed_${way}`, id)}`, verdict };
}

function counting(name: string, counts: readonly Count[]): Rule[] {
  return each(name, [...Map.groupBy(counts, ({ match }) => match).values()], rulesOf);
}

/** Several links can have the same match, as when an address moves on during a drain. All count before the verdict. */
function rulesOf(same: readonly Count[]): string[] {
  const [first] = same;
  if (first === undefined) return [];
  const rules: string[] = [];
  const counters = same.map(({ counter }) => counter);
  while (counters.length > countersPerRule) rules.push([first.match, ...counters.splice(0, countersPerRule)].join(" "));
  return [...rules, [first.match, ...counters, first.verdict].join(" ")];
}

function forwarded(scope: RuleScope, link: Link): Count {
  const { saddr, daddr } = scope.words;
  return count(`${daddr} ${servedAtPeer(link)} ${isClient(scope, saddr)}`, "on", link);
}

function returned(scope: RuleScope, link: Link): Count {
  const isReturned = scope.hasMark(packetMark(scope.host.marks, "returned", link.id));
  return count(`${isReturned} ${isNoProbe(scope, scope.words.daddr)}`, "back", link);
}

/** If some ports stay at this host, their packets have the same address. */
function delivered(scope: RuleScope, link: Link, match: string): Count {
  const isShared = scope.addressesAt(link.localPrivate).some((address) => address.moving);
  return count(isShared ? `${scope.hasMark(arrivedMark(scope.host.marks))} ${match}` : match, "on", link);
}

/** IPVS translates without connection tracking. Only the mark remains then, which all links share. */
function deliveredTranslated(scope: RuleScope, links: readonly Link[]): Rule[] {
  const { saddr, daddr } = scope.words;
  const tracked = links.flatMap((link) =>
    ["original", "reply"].map((way) =>
      delivered(
        scope,
        link,
        `ct direction ${way} ct ${way} ${daddr} ${link.localPrivate} ${scope.outsideFabric(`ct ${way} ${saddr}`)}`,
      ),
    ),
  );
  const hasArrived = `${scope.hasMark(arrivedMark(scope.host.marks))} ${isNoProbe(scope, saddr)}`;
  const balanced = rulesOf(links.map((link) => count(hasArrived, "on", link)));
  return [...counting("translated", tracked), ...onlyFor("balanced", hasArrived, balanced)];
}
