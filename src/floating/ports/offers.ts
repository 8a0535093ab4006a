/**
 * A drain keeps a new port only if the peers keep it too. So the host *offers* them the port, with a question that versions up to
 * 0.6.0 don't answer.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import { protocols } from "../../core/flow/flow.ts";
import { formatInterval, intervalsOf, parsePortRange } from "../../core/flow/port-range.ts";
import { fnv1a32 } from "../../core/flow/shard.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import { packQuestion, tagOf, unpackQuestion } from "../planned/question-bits.ts";
import type { PeerView } from "../survey.ts";
import type { PortChange } from "./changes.ts";

export interface Offer extends PortChange {
  /** False in a dry run. */
  readonly isBinding: boolean;
}

/** The most changes of one drain, and half of the offers that an agent reads from a peer. */
export const offersMax = 256;
/** A peer repeats its answer twice a second. */
const answerAgeMaxMs = 1_500;

const verbOf = (isBinding: boolean): string => (isBinding ? "keep" : "would keep");

/**
 * A question about a listener must never count as an offer. Among 200 addresses, such tags are likely to be equal.
 * @param taken the tags of the addresses that both hosts share
 */
function tagOfOffer(address: IpAddress, isBinding: boolean, furtherPorts: number, taken: ReadonlySet<number>): number {
  let text = `${address} ${verbOf(isBinding)} ${furtherPorts}`;
  while (taken.has(tagOf(text))) text += "+";
  return tagOf(text);
}

/** @param taken as for {@link tagOfOffer} */
export function questionsOfOffer({ address, port, keeps, isBinding }: Offer, taken: ReadonlySet<number>): number[] {
  if (!keeps) return [];
  return protocols.flatMap((protocol) =>
    intervalsOf([port], protocol).map(({ from, to }) =>
      packQuestion({ tag: tagOfOffer(address, isBinding, to - from, taken), protocol, port: from }),
    ),
  );
}

/** @param outgoingSpan the last port of this host's outgoing connections, minus the first. No other range is offered. */
export function offersIn(asked: readonly number[], shared: readonly IpAddress[], outgoingSpan: number): Offer[] {
  const kinds = shared.flatMap((address) =>
    [true, false].flatMap((isBinding) => [0, outgoingSpan].map((span) => ({ address, isBinding, span }))),
  );
  const taken = new Set(shared.map(tagOf));
  const tagged = Map.groupBy(kinds, ({ address, isBinding, span }) => tagOfOffer(address, isBinding, span, taken));
  const offers = [...new Set(asked)].map(unpackQuestion).flatMap(({ tag, protocol, port: from }) =>
    (tagged.get(tag) ?? []).flatMap(({ address, isBinding, span }): Offer[] => {
      const port = parsePortRange(`${protocol}/${formatInterval({ from, to: from + span })}`);
      return port === undefined ? [] : [{ address, port, keeps: true, isBinding }];
    }),
  );
  // An equal tag adds offers that the peer has not made, and these must not displace the others.
  return offers.slice(0, 2 * offersMax);
}

export const answerToOffer = ({ address, port, isBinding }: Offer, accepts: boolean): number =>
  fnv1a32(`${address} ${verbOf(isBinding)} ${port} ${accepts}`);

export interface Replies {
  readonly isAgreed: boolean;
  readonly declining: readonly IpAddress[];
  readonly silent: readonly IpAddress[];
}

/** A host leaves a port out without its peers. A failed peer need not answer while another one is healthy. */
export function readReplies(
  kernelReader: Pick<FloatingKernelReader, "numbersOfPeer">,
  offer: Offer,
  peers: readonly Pick<PeerView, "address" | "trouble">[] = [],
): Replies {
  if (!offer.keeps) return { isAgreed: true, declining: [], silent: [] };
  const healthy = peers.filter(({ trouble }) => trouble === undefined);
  const replies = Map.groupBy(
    (healthy.length > 0 ? healthy : peers).map(({ address }) => address),
    (peer) => {
      const answers = kernelReader.numbersOfPeer("answers", peer, answerAgeMaxMs);
      if (answers.includes(answerToOffer(offer, true))) return "accepting";
      return answers.includes(answerToOffer(offer, false)) ? "declining" : "silent";
    },
  );
  return {
    isAgreed: replies.size === 1 && replies.has("accepting"),
    declining: replies.get("declining") ?? [],
    silent: replies.get("silent") ?? [],
  };
}
