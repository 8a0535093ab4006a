/**
 * A host that wants to drain asks whether its peers listen at its ports. Questions and answers are numbers in reports, which the
 * receiver's kernel stores. The agent answers, because a NAT rule for local addresses does not match before the move.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import type { Port } from "../../core/flow/port.ts";
import { fnv1a32 } from "../../core/flow/shard.ts";
import type { Listener } from "../../core/node/status.ts";
import { type Verdict, verdictAt } from "../../core/serving/judge.ts";
import { isTestFailure, type TestFailure } from "../../core/serving/test-connections.ts";
import { findLateServers, latePortsOf } from "../../host/connections/late-servers.ts";
import { listenerOf, listListeners } from "../../host/connections/listeners.ts";
import { type FloatingLayout, sharedWith } from "../../host/dataplane/floating/layout.ts";
import { isFollowed } from "../../host/dataplane/floating/ports.ts";
import type { Message } from "../../host/dataplane/floating/reports.ts";
import type { BusyPeer } from "../busy-peers.ts";
import { entryOf } from "../draining.ts";
import { findKeepalived, readKeepalived } from "../keepalived/host-source.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import type { DrainPorts } from "../ports/drain-ports.ts";
import { questionsOfOffer } from "../ports/offers.ts";
import type { OutcomeOf } from "./asked-tests.ts";
import { prioritiesPort, type Service, servicesMax } from "./drain-request.ts";
import { checkAnswerOf, type HostAnswers, stoppedMoverAnswer } from "./host-answers.ts";
import type { NamedCheck, Questions } from "./inquiry.ts";
import { priorityAnswerOf } from "./priorities.ts";
import { packQuestion, tagOf, unpackQuestion } from "./question-bits.ts";

export type PeerMessage = BusyPeer & { readonly message: Message };

const questionOf = ({ address, protocol, port }: Service): number =>
  packQuestion({ tag: tagOf(address), protocol, port });

/** It looks like a question about UDP port 0, with the hash of the address and the check's name. */
const checkQuestionOf = ({ address, name }: NamedCheck): number =>
  packQuestion({ tag: tagOf(`${address} ${name}`), protocol: "udp", port: 0 });

export const answerOf = ({ address, protocol, port }: Service, listens: boolean): number =>
  fnv1a32(`${address} ${protocol} ${port} ${listens}`);

/** A host that listens at a port and leaves it out sends this first. Version 0.4.0 neither sends nor reads it. */
export const leftOutAnswerOf = ({ address, protocol, port }: Service): number =>
  fnv1a32(`${address} ${protocol} ${port} left out`);

/** A host sends this before its answer that it does not listen, if a server will bind the address. Version 0.5.0 neither sends nor reads it. */
export const lateAnswerOf = ({ address, protocol, port }: Service): number =>
  fnv1a32(`${address} ${protocol} ${port} late`);

/** A host sends this before its answer that it listens, if its test connection has failed. Version 0.6.0 neither sends nor reads it. */
export const testAnswerOf = ({ address, protocol, port }: Service, outcome: TestFailure): number =>
  fnv1a32(`${address} ${protocol} ${port} ${outcome}`);

/** This host's questions about the services, and its answers to the peers' recent questions. */
export function peerMessagesOf(
  kernelReader: FloatingKernelReader,
  layout: FloatingLayout,
  { services, checks, offers }: Questions,
  outcomeOf: OutcomeOf,
  host: HostAnswers,
  ports: Pick<DrainPorts, "takeOwn" | "answer">,
): PeerMessage[] {
  ports.takeOwn(offers);
  const verdictOf = judgeOfHost(kernelReader);
  let priorities: number[] | undefined;
  const answersTo = (service: Service): number[] => {
    if (service.port === prioritiesPort) {
      priorities ??= readPriorities();
      // The last answer says that the others are complete.
      return [...priorities, answerOf(service, true)];
    }
    const verdict = verdictOf(service);
    const outcome = outcomeOf(service);
    if (verdict === "serves" && outcome === undefined) return [];
    const entry = entryOf(service.address, layout.addresses);
    const isLeftOut =
      verdict !== "lacking" && entry !== undefined && !isFollowed(entry, service.protocol, service.port);
    return [
      ...(isLeftOut ? [leftOutAnswerOf(service)] : []),
      ...(verdict === "late" ? [lateAnswerOf(service)] : []),
      ...(verdict === "serves" && isTestFailure(outcome) ? [testAnswerOf(service, outcome)] : []),
      answerOf(service, verdict === "serves"),
    ];
  };
  return layout.peers.flatMap((peer) => {
    const shared = sharedWith(peer.address, layout.addresses);
    const asked = kernelReader.numbersOfPeer("questions", peer.address).slice(0, servicesMax);
    const tagged = Map.groupBy(asked.length > 0 ? shared : [], tagOf);
    const answers = [
      ...ports.answer(asked, shared),
      ...asked
        .map(unpackQuestion)
        .flatMap(({ tag, ...port }) =>
          (tagged.get(tag) ?? []).flatMap((address) =>
            answersTo({ address, ...port }).map((value) => ({ address, value })),
          ),
        ),
    ].map(({ address, value }): PeerMessage => ({ peer, address, message: { kind: "answer", value } }));
    const taken = new Set(offers.length > 0 ? shared.map(tagOf) : []);
    const questions = [
      ...services.map((each) => ({ address: each.address, value: questionOf(each) })),
      ...checks.map((each) => ({ address: each.address, value: checkQuestionOf(each) })),
      ...offers.flatMap((each) => questionsOfOffer(each, taken).map((value) => ({ address: each.address, value }))),
    ]
      .filter(({ address }) => shared.includes(address))
      .map(({ address, value }): PeerMessage => ({ peer, address, message: { kind: "question", value } }));
    return [...answersOfHost(host, peer, shared, asked), ...answers, ...questions];
  });
}

function answersOfHost(
  host: HostAnswers,
  peer: PeerMessage["peer"],
  shared: readonly IpAddress[],
  asked: readonly number[],
): PeerMessage[] {
  const checks = (asked.length > 0 ? host.checkNames : [])
    .flatMap((name) => shared.map((address) => ({ address, name })))
    .filter((check) => asked.includes(checkQuestionOf(check)));
  const values = [
    ...(host.isMoverStopped(shared, asked.length > 0) ? [stoppedMoverAnswer] : []),
    ...checks.map((check) => checkAnswerOf(check, host.stateOf(check, peer.local))),
  ];
  return shared
    .slice(0, 1)
    .flatMap((address) => values.map((value): PeerMessage => ({ peer, address, message: { kind: "answer", value } })));
}

/** Reads the listeners at the first question, and the processes only if a port has no listener. */
function judgeOfHost(kernelReader: FloatingKernelReader): (service: Service) => Verdict {
  let listeners: readonly Listener[] | undefined;
  let latePorts: readonly Port[] | undefined;
  return ({ address, protocol, port }) => {
    const ask = (late: readonly Port[]): Verdict => {
      listeners ??= listListeners(kernelReader).map(listenerOf);
      return verdictAt({ listeners, latePorts: late }, { address, isPublic: true }, `${protocol}/${port}`);
    };
    const verdict = ask([]);
    if (verdict === "serves" || kernelReader.holds(address)) return verdict;
    latePorts ??= latePortsOf(findLateServers(kernelReader.diag));
    return ask(latePorts);
  };
}

/** None if the configuration has a fault, because a part of it may give wrong priorities. */
function readPriorities(): number[] {
  const { instances, faults } = readKeepalived(findKeepalived());
  return faults.length > 0 ? [] : instances.slice(0, servicesMax).map(priorityAnswerOf);
}
