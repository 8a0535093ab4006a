/**
 * Counts the packets of a link that have passed a host: at the last netfilter hook, after every firewall. The rules that
 * handle the packets count them at the first one. A difference shows that the host drops them (SPEC R20).
 *
 * A packet that is counted too often only hides a loss, but one that is missed would look lost. So these rules match
 * addresses where they can, because other software may replace marks.
 */
import type { IpAddress } from "../../../core/flow/address.ts";
import { type Link, servedAtPeer } from "../../../core/node/state.ts";
import { arrivedMark, packetMark } from "../nft/mark.ts";
import { chainFor, counterName } from "../nft/names.ts";
import { holderBehind } from "./new-flows.ts";
import { mayTranslate } from "./passing-host.ts";
import type { Chain, RuleScope } from "./rule-scope.ts";

/** Only the confirmation of connection tracking comes later. */
const lastPriority = 2_147_483_646;

/** `noted`: the private addresses whose counted packets go on to their chain for sent packets. */
export function passedChains(scope: RuleScope, noted: readonly IpAddress[]): Chain[] {
  const { saddr, daddr } = scope.words;
  const draining = scope.state.links.filter((link) => !isBehindRelay(scope, link));
  const owned = draining.filter(({ ownerEnd }) => ownerEnd);
  const held = draining.filter((link) => scope.follows(link));
  const local = owned.map((link) => delivered(scope, link, `${daddr} ${link.localPrivate} ${isClient(scope, saddr)}`));
  const translated = mayTranslate(scope) ? deliveredTranslated(scope, owned) : [];
  const sent = owned.map((link) => {
    const verdict = noted.includes(link.localPrivate) ? `goto ${chainFor.sent(link.localPrivate)}` : "accept";
    return `${saddr} ${link.localPrivate} ${isClient(scope, daddr)} ${count("back", link, verdict)}`;
  });
  const chain = (hook: string, rules: readonly string[]): Chain => ({
    name: `${hook}_passed`,
    hook: `type filter hook ${hook} priority ${lastPriority}`,
    rules,
  });
  return [
    chain("input", [...local, ...translated]),
    chain("postrouting", [...held.flatMap((link) => forwarded(scope, link)), ...translated, ...sent]),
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
function isBehindRelay({ state }: RuleScope, { id }: Link): boolean {
  return state.addresses.some(
    (address) =>
      holderBehind(address)?.link === id || (address.egress.kind === "relayed" && address.egress.link === id),
  );
}

function count(way: "on" | "back", { id }: Link, verdict = "accept"): string {
  return `counter name ${counterName(`passed_${way}`, id)} ${verdict}`;
}

function forwarded(scope: RuleScope, link: Link): string[] {
  const { saddr, daddr } = scope.words;
  return [
    `${daddr} ${servedAtPeer(link)} ${isClient(scope, saddr)} ${count("on", link)}`,
    `${scope.hasMark(packetMark(scope.host.marks, "returned", link.id))} ${isNoProbe(scope, daddr)} ${count("back", link)}`,
  ];
}

/** If some ports stay at this host, their packets have the same address. */
function delivered(scope: RuleScope, link: Link, match: string): string {
  const isShared = scope.state.addresses.some((address) => address.private === link.localPrivate && address.moving);
  return `${isShared ? `${scope.hasMark(arrivedMark(scope.host.marks))} ` : ""}${match} ${count("on", link)}`;
}

/** IPVS translates without connection tracking. Only the mark remains then, which all links share. */
function deliveredTranslated(scope: RuleScope, links: readonly Link[]): string[] {
  const { saddr, daddr } = scope.words;
  if (links.length === 0) return [];
  const tracked = links.flatMap((link) =>
    ["original", "reply"].map((way) =>
      delivered(
        scope,
        link,
        `ct direction ${way} ct ${way} ${daddr} ${link.localPrivate} ${scope.outsideFabric(`ct ${way} ${saddr}`)}`,
      ),
    ),
  );
  const all = links.map(({ id }) => `counter name ${counterName("passed_on", id)}`);
  return [
    ...tracked,
    `${scope.hasMark(arrivedMark(scope.host.marks))} ${isNoProbe(scope, saddr)} ${all.join(" ")} accept`,
  ];
}
