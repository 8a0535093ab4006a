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

/** The most changes of one drain, and the most offers that an agent takes from a peer. */
export const offersMax = 256;
/** A peer repeats its answer twice a second. */
const answerAgeMaxMs = 1_500;

const verbOf = (isBinding: boolean): string => (isBinding ? "keep" : "would keep");
const tagOfOffer = (address: IpAddress, isBinding: boolean, furtherPorts: number): number =>
  tagOf(`${address} ${verbOf(isBinding)} ${furtherPorts}`);

export function questionsOfOffer({ address, port, keeps, isBinding }: Offer): number[] {
  if (!keeps) return [];
  return protocols.flatMap((protocol) =>
    intervalsOf([port], protocol).map(({ from, to }) =>
      packQuestion({ tag: tagOfOffer(address, isBinding, to - from), protocol, port: from }),
    ),
  );
}

/** @param outgoingSpan the last port of this host's outgoing connections, minus the first. No other range is offered. */
export function offersIn(asked: readonly number[], shared: readonly IpAddress[], outgoingSpan: number): Offer[] {
  const kinds = shared.flatMap((address) =>
    [true, false].flatMap((isBinding) => [0, outgoingSpan].map((span) => ({ address, isBinding, span }))),
  );
  const tagged = Map.groupBy(kinds, ({ address, isBinding, span }) => tagOfOffer(address, isBinding, span));
  // A question about a listener must never count as an offer.
  for (const address of shared) tagged.delete(tagOf(address));
  const offers = asked.map(unpackQuestion).flatMap(({ tag, protocol, port: from }) =>
    (tagged.get(tag) ?? []).flatMap(({ address, isBinding, span }): Offer[] => {
      const port = parsePortRange(`${protocol}/${formatInterval({ from, to: from + span })}`);
      return port === undefined ? [] : [{ address, port, keeps: true, isBinding }];
    }),
  );
  return offers.slice(0, offersMax);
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
  const {
    declining = [],
    silent = [],
    accepting = [],
  } = Object.groupBy(
    (healthy.length > 0 ? healthy : peers).map(({ address }) => address),
    (peer) => {
      const answers = kernelReader.numbersOfPeer("answers", peer, answerAgeMaxMs);
      if (answers.includes(answerToOffer(offer, true))) return "accepting";
      return answers.includes(answerToOffer(offer, false)) ? "declining" : "silent";
    },
  );
  return { isAgreed: accepting.length > 0 && declining.length + silent.length === 0, declining, silent };
}
