/**
 * A UDP server that listens on the wildcard address answers from the address that the kernel prefers, which may be another
 * one than the client has asked. These rules remember which address a peer has asked last, and correct the source of the answer.
 */
import type { IpAddress } from "../../../core/flow/address.ts";
import { followEntriesMax } from "../nft/names.ts";
import { oneOf } from "../nft/one-of.ts";
import type { Chain, RuleScope } from "./rule-scope.ts";

/** How long a flow of a wildcard server may be silent. */
const answerSeconds = 120;

/** A map from the peer to the address would need no second set. But nft before 1.0.9 can't list its rules as JSON. */
interface Answers {
  /** The private addresses to which the kernel may prefer others. */
  readonly addresses: readonly IpAddress[];
  /** The set of each peer with both ports, and the address that it has asked last. */
  readonly contacted: string;
  /** The same without the address. */
  readonly peers: string;
}

function answersOf(scope: RuleScope): Answers | undefined {
  const all = scope.state.addresses;
  const addresses = all.map((address) => address.private).filter((own) => scope.mayPreferOther(own));
  if (addresses.length === 0) return undefined;
  const contacted = scope.words.named(all[0]?.onHost === undefined ? "contacted" : "on_host_contacted");
  return { addresses, contacted, peers: `${contacted}_by` };
}

export function answerSets(scope: RuleScope): [name: string, definition: string][] {
  const answers = answersOf(scope);
  if (answers === undefined) return [];
  const { addressType } = scope.words;
  const flow = `type ${addressType} . inet_service . inet_service`;
  const options = `size ${followEntriesMax}; flags dynamic,timeout`;
  return [
    [answers.contacted, `${flow} . ${addressType}; ${options}`],
    [answers.peers, `${flow}; ${options}`],
  ];
}

/** Input. */
export function rememberAsked(scope: RuleScope): string[] {
  const answers = answersOf(scope);
  if (answers === undefined) return [];
  const { addresses, contacted } = answers;
  const { saddr, daddr, inboundDatagram: flow } = scope.words;
  const toOwn = `meta l4proto udp ${daddr} ${oneOf(addresses)} ${scope.outsideFabric(saddr)}`;
  const forget = `${hasAskedAnother(answers, flow, daddr)} ${scope.outsideFabric(saddr)} jump forget_${contacted}`;
  const remember = renew(answers, flow, daddr);
  if (scope.tracks !== "all") return [forget, `${toOwn} ${remember}`];
  return [
    forget,
    `${toOwn} ct direction original ${remember}`,
    // The server has sent first after connection tracking had lost the flow.
    `${toOwn} ct direction reply ${flow} . ${daddr} @${contacted} ${remember}`,
  ];
}

/** Runs before connection tracking, which then recognises the answer, and routes the packet again. */
export function answerAsAsked(scope: RuleScope): string[] {
  const answers = answersOf(scope);
  if (answers === undefined) return [];
  const { saddr, daddr, outboundDatagram: flow } = scope.words;
  const isWrong = `${hasAskedAnother(answers, flow, saddr)} ${scope.outsideFabric(daddr)} socket wildcard 1`;
  return [`${isWrong} jump correct_${answers.contacted}`];
}

/**
 * Only a peer that asks a second address, and a wrong answer, lead to these chains. Two of them have a rule for each address and
 * nothing else, so that a further address only appends to them.
 */
export function answerChains(scope: RuleScope): Chain[] {
  const answers = answersOf(scope);
  if (answers === undefined) return [];
  const { addresses, contacted, peers } = answers;
  const { saddr, daddr, inboundDatagram: inbound, outboundDatagram: outbound } = scope.words;
  return [
    {
      name: `forget_${contacted}`,
      rules: [
        `jump forget_each_${contacted}`,
        // A deleted element stays in its bucket for up to a second, and a bucket has room for 16. So a peer that is renewed next stays.
        `${daddr} != ${oneOf(addresses)} delete @${peers} { ${inbound} }`,
      ],
    },
    {
      name: `forget_each_${contacted}`,
      rules: addresses.map((own) => `delete @${contacted} { ${inbound} . ${own} }`),
    },
    {
      name: `correct_${contacted}`,
      rules: [
        `jump try_each_${contacted}`,
        // The address has left this host. The next datagram keeps its source.
        `${outbound} . ${saddr} != @${contacted} delete @${peers} { ${outbound} } drop`,
      ],
    },
    {
      name: `try_each_${contacted}`,
      // nft 1.0 can't look a constant up, so each address is tried in the packet.
      rules: addresses.map(
        (own) => `${saddr} set ${own} ${outbound} . ${saddr} @${contacted} ${renew(answers, outbound, saddr)} return`,
      ),
    },
  ];
}

/** Matches a packet whose peer has last asked another address than that in the field `own`. */
function hasAskedAnother({ addresses, contacted, peers }: Answers, flow: string, own: string): string {
  const differs = addresses.length === 1 ? `${own} != ${addresses[0]}` : `${flow} . ${own} != @${contacted}`;
  return `${differs} ${flow} @${peers}`;
}

function renew({ contacted, peers }: Answers, flow: string, own: string): string {
  const timeout = `timeout ${answerSeconds}s`;
  return `update @${contacted} { ${flow} . ${own} ${timeout} } update @${peers} { ${flow} ${timeout} }`;
}
