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

interface Answers {
  /** The private addresses to which the kernel may prefer others. */
  readonly addresses: readonly IpAddress[];
  /** A map from the peer and both ports to the address. */
  readonly lastAsked: string;
  /** A set of the same, only with several addresses. A rule can't compare the value of a map with a packet. */
  readonly contacted: string | undefined;
}

function answersOf(scope: RuleScope): Answers | undefined {
  const all = scope.state.addresses;
  const addresses = all.map((address) => address.private).filter((own) => scope.mayPreferOther(own));
  if (addresses.length === 0) return undefined;
  const named = (name: string): string => scope.words.named(all[0]?.onHost === undefined ? name : `on_host_${name}`);
  return {
    addresses,
    lastAsked: named("last_asked"),
    contacted: addresses.length > 1 ? named("contacted") : undefined,
  };
}

export function answerSets(scope: RuleScope): [name: string, definition: string][] {
  const answers = answersOf(scope);
  if (answers === undefined) return [];
  const { lastAsked, contacted } = answers;
  const { addressType } = scope.words;
  const flow = `${addressType} . inet_service . inet_service`;
  const options = `size ${followEntriesMax}; flags dynamic,timeout`;
  const map: [string, string] = [lastAsked, `type ${flow} : ${addressType}; ${options}`];
  return contacted === undefined ? [map] : [map, [contacted, `type ${flow} . ${addressType}; ${options}`]];
}

/** Input. An update does not change the value of an element, so a peer that asks another address is forgotten first. */
export function rememberAsked(scope: RuleScope): string[] {
  const answers = answersOf(scope);
  if (answers === undefined) return [];
  const { addresses, lastAsked, contacted } = answers;
  const { saddr, daddr, inboundDatagram: flow } = scope.words;
  const external = scope.outsideFabric(saddr);
  const toOwn = `meta l4proto udp ${daddr} ${oneOf(addresses)} ${external}`;
  const remember = [
    ...(contacted === undefined ? [] : [`update @${contacted} { ${flow} . ${daddr} timeout ${answerSeconds}s }`]),
    `update @${lastAsked} { ${flow} timeout ${answerSeconds}s : ${daddr} }`,
  ].join(" ");
  const forget =
    contacted === undefined
      ? `${daddr} != ${oneOf(addresses)} ${external} ${flow} @${lastAsked} delete @${lastAsked} { ${flow} : ${daddr} }`
      : `${flow} . ${daddr} != @${contacted} ${external} ${flow} @${lastAsked} jump forget_${lastAsked}`;
  if (scope.tracks !== "all") return [forget, `${toOwn} ${remember}`];
  return [
    forget,
    `${toOwn} ct direction original ${remember}`,
    // The server has sent first after connection tracking had lost the flow.
    `${toOwn} ct direction reply ${flow} @${lastAsked} ${remember}`,
  ];
}

/** Only a peer that asks a second address from the same port passes these rules. */
export function forgettingChains(scope: RuleScope): Chain[] {
  const answers = answersOf(scope);
  if (answers?.contacted === undefined) return [];
  const { addresses, lastAsked, contacted } = answers;
  const { daddr, inboundDatagram: flow } = scope.words;
  const rules = [
    ...addresses.map((own) => `delete @${contacted} { ${flow} . ${own} }`),
    `delete @${lastAsked} { ${flow} : ${daddr} }`,
  ];
  return [{ name: `forget_${lastAsked}`, rules }];
}

/** Runs before connection tracking, which then recognises the answer, and routes the packet again. */
export function answerAsAsked(scope: RuleScope): string[] {
  const answers = answersOf(scope);
  if (answers === undefined) return [];
  const { addresses, lastAsked } = answers;
  const { saddr, daddr, outboundDatagram: flow } = scope.words;
  const correct = `${saddr} set ${flow} map @${lastAsked} update @${lastAsked} { ${flow} timeout ${answerSeconds}s : ${saddr} }`;
  // The address may have left this host since. The next datagram keeps its source.
  const ifGone = `${saddr} != ${oneOf(addresses)} delete @${lastAsked} { ${flow} : ${saddr} } drop`;
  const mayDiffer = addresses.length === 1 ? `${saddr} != ${addresses[0]} ` : "";
  return [`${mayDiffer}${scope.outsideFabric(daddr)} ${flow} @${lastAsked} socket wildcard 1 ${correct} ${ifGone}`];
}
