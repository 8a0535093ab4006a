/**
 * Counts the packets of a link that have passed a host: at the last netfilter hook, after every firewall. The rules that
 * handle the packets count them at the first one. A difference shows that the host drops them (SPEC R20).
 *
 * A packet that is counted too often only hides a loss, but one that is missed would look lost. So these rules match
 * addresses where they can, because other software may replace marks.
 */

import type { IpAddress } from "../../../core/flow/address.ts";
import type { Link } from "../../../core/node/state.ts";
import type { HookChain, Rule } from "../nft/hook-chains.ts";
import { arrivedMark } from "../nft/mark.ts";
import { balancedCounter, counterName } from "../nft/names.ts";
import { holderBehind } from "./new-flows.ts";
import { mayTranslate } from "./passing-host.ts";
import type { LinkKey, RuleScope } from "./rule-scope.ts";

/** Only the confirmation of connection tracking comes later. */
const lastPriority = 2_147_483_646;

/** A look-up that counts the packets of links. */
interface Counting {
  readonly name: string;
  readonly key: LinkKey;
  readonly condition: string;
  rulesOf(link: Link): readonly string[];
  /** Ends the last rule; by default it accepts the packet. */
  verdictOf?(link: Link): string;
}

/** `noted`: the private addresses whose counted packets go on to their chain for sent packets. */
export function passedChains(scope: RuleScope, noted: readonly IpAddress[]): HookChain[] {
  const { saddr, daddr } = scope.words;
  const draining = scope.state.links.filter((link) => !isBehindRelay(scope, link));
  const owned = draining.filter(({ ownerEnd }) => ownerEnd);
  const held = draining.filter((link) => scope.follows(link));
  const translated = mayTranslate(scope) ? deliveredTranslated(scope, owned) : [];
  // Programs on a holder may be old clients of an address that it has itself.
  const withOwnClients = held.filter(({ hostAddress }) => hostAddress !== undefined);
  const chain = (hook: string, rules: readonly Rule[]): HookChain => ({
    name: `${hook}_passed`,
    hook: `type filter hook ${hook} priority ${lastPriority}`,
    rules,
  });
  return [
    chain("input", [
      ...counting(scope, withOwnClients, returned(scope)),
      ...counting(scope, owned, delivered(scope, "local", daddr, isClient(scope, saddr))),
      ...translated,
    ]),
    chain("postrouting", [
      ...counting(scope, held, forwarded(scope)),
      ...counting(scope, held, returned(scope)),
      ...translated,
      ...counting(scope, owned, sent(scope, new Set(noted))),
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

function count(scope: RuleScope, way: "on" | "back", { id }: Link, own: string): string {
  return scope.count(counterName(`passed_${way}`, id), own);
}

/** Several links can have the same key, as when an address moves on during a drain. All count before the verdict. */
function counting(scope: RuleScope, links: readonly Link[], { name, key, condition, ...own }: Counting): Rule[] {
  const lastOf = new Map(links.map((link) => [key.keyOf(link), link]));
  const rulesOf = (link: Link): readonly string[] => {
    const rules = own.rulesOf(link);
    const verdict = own.verdictOf?.(link) ?? "accept";
    return lastOf.get(key.keyOf(link)) === link ? rules.with(-1, `${rules.at(-1)} ${verdict}`) : rules;
  };
  return scope.byLink(name, key, links, rulesOf, condition);
}

function forwarded(scope: RuleScope): Counting {
  const { saddr, daddr } = scope.words;
  const rulesOf = (link: Link): string[] => [count(scope, "on", link, daddr)];
  return { name: "on", key: scope.servedKey(daddr), condition: isClient(scope, saddr), rulesOf };
}

function returned(scope: RuleScope): Counting {
  const { saddr, daddr } = scope.words;
  return {
    name: "back",
    key: scope.markKey("returned"),
    condition: isNoProbe(scope, daddr),
    rulesOf: (link) => [count(scope, "back", link, saddr)],
  };
}

function sent(scope: RuleScope, noted: ReadonlySet<IpAddress>): Counting {
  const { saddr, daddr } = scope.words;
  return {
    name: "sent",
    key: scope.ownKey(saddr),
    condition: isClient(scope, daddr),
    rulesOf: (link) => [count(scope, "back", link, saddr)],
    verdictOf: ({ localPrivate }) => (noted.has(localPrivate) ? `goto ${scope.chain("sent", localPrivate)}` : "accept"),
  };
}

/** `own`: the field with the own address. If some ports stay at this host, their packets have the same address. */
function delivered(scope: RuleScope, name: string, own: string, condition: string): Counting {
  const ofChannel = ({ localPrivate }: Link): string =>
    scope.addressesAt(localPrivate).some(({ moving }) => moving)
      ? `${scope.hasMark(arrivedMark(scope.host.marks))} `
      : "";
  return {
    name,
    key: scope.ownKey(own),
    condition,
    rulesOf: (link) => [`${ofChannel(link)}${count(scope, "on", link, own)}`],
  };
}

/** IPVS translates without connection tracking. Only the mark remains then, which all links share. */
function deliveredTranslated(scope: RuleScope, links: readonly Link[]): Rule[] {
  const { saddr, daddr } = scope.words;
  if (links.length === 0) return [];
  const tracked = ["original", "reply"].flatMap((way) => {
    const fromClient = `ct direction ${way} ${scope.outsideFabric(`ct ${way} ${saddr}`)}`;
    return counting(scope, links, delivered(scope, way, `ct ${way} ${daddr}`, fromClient));
  });
  const hasArrived = `${scope.hasMark(arrivedMark(scope.host.marks))} ${isNoProbe(scope, saddr)}`;
  return [...tracked, `${hasArrived} counter name ${balancedCounter} accept`];
}
