/**
 * Divides new flows between the two sides of a remap, and counts how each side answers.
 *
 * A hash decides, so a repeated first packet takes the same way. Only the first packet gets here: a flow that either side has
 * answered is known, whatever the share is by then.
 */

import type { Protocol } from "../../../core/flow/flow.ts";
import type { AgentAddress, LinkId } from "../../../core/node/state.ts";
import type { HookChain } from "../nft/hook-chains.ts";
import { isPortUnreachable } from "../nft/icmp-errors.ts";
import { addressKey, type answerKinds, setName } from "../nft/names.ts";
import { holderBehind, type ShareEntry, shareOf } from "./new-flows.ts";
import { synRefusal } from "./offer-rules.ts";
import { openingTtl, type RuleScope, synAck } from "./rule-scope.ts";

/** Fixed, so that a flow keeps its side when the rules are written again. */
const seed = "0x6261746f";
const endedSeconds = 2;

export function shareRules(
  scope: RuleScope,
  address: AgentAddress,
  { percent, graceMs }: Pick<ShareEntry, "percent" | "graceMs">,
  protocol: Protocol | "other",
  toSource: string,
): string[] {
  const { saddr, daddr } = scope.words;
  const ofSource = (key: string, unless = ""): string[] =>
    percent === 100 ? [] : [`${unless}jhash ${key} mod 100 seed ${seed} >= ${percent} ${toSource}`];
  if (graceMs === undefined) return ofSource(`${saddr} . ${protocol} sport . ${protocol} dport`);
  const holder = holderBehind(address);
  const served = holder ? setName.ofLink("clients", holder.link) : setName.ofAddress("own_clients", address.private);
  const recent = scope.set(setName.ofAddress("shared_clients", address.private));
  const client = `${daddr} . ${saddr}`;
  return [
    ...ofSource(saddr, `${client} != ${scope.set(served)} ${client} != ${recent} `),
    `update ${recent} { ${client} timeout ${Math.max(1_000, graceMs)}ms }`,
  ];
}

/**
 * Lets a SYN with the ports of one of the source's flows open a connection there. The source of a share has many short
 * connections, and the holder never learns the end of those that close while an agent is down.
 */
export function mayReopen(scope: RuleScope, address: AgentAddress, link: LinkId): string {
  const to = shareOf(address)?.to;
  return to !== "relay" && to?.link === link ? `${scope.words.ttl} set ${openingTtl} ` : "";
}

/**
 * Forgets the holder's handshake soon after the client has ended the connection. Otherwise a client that reuses its ports
 * would stay with the holder for minutes after the share has fallen.
 */
export function freeEndedPorts(scope: RuleScope, address: AgentAddress): string[] {
  const { flowIn } = scope.words;
  const to = shareOf(address)?.to;
  if (to === undefined || to === "relay") return [];
  const taken = scope.set(setName.ofLink("own_syn", to.link));
  return [`tcp flags & (fin | rst) != 0 ${flowIn} ${taken} update ${taken} { ${flowIn} timeout ${endedSeconds}s }`];
}

export function answerCounter(kind: (typeof answerKinds)[number], address: AgentAddress): string {
  return `${kind}_packets_${addressKey(address.private)}_${address.compared}`;
}

/** Runs after the host's NAT, and before refusals of offers are dropped. Return traffic is counted by its own host. */
export function countAnswers(scope: RuleScope): HookChain {
  const { saddr, daddr } = scope.words;
  const compared = scope.state.addresses.filter((address) => address.compared);
  const rulesOf = (address: AgentAddress): string[] => {
    const count = (packet: string, kind: (typeof answerKinds)[number]): string =>
      `${packet} ${scope.count(answerCounter(kind, address), saddr)} accept`;
    return [
      ...address.follows.map(({ link }) => `${scope.hasMarkOf("returned", link)} accept`),
      count(synAck, "accepted"),
      count(synRefusal, "refused"),
      count("tcp flags & rst == rst", "resets"),
      count(isPortUnreachable(scope.family), "refused"),
    ];
  };
  const counts = scope.byAddress("counts", saddr, compared, rulesOf, scope.outsideFabric(daddr));
  const rules = counts.length === 0 ? [] : ["tcp flags & (syn | rst) == 0 accept", ...counts];
  return { name: "postrouting_answers", hook: "type filter hook postrouting priority srcnat + 14", rules };
}
