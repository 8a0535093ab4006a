/**
 * Reads from this host's kernel whether the hosts are ready for its drain.
 *
 * A peer's kernel notes a drain request before it returns the report. A host looks for the peer's drain request only after its own has come back.
 * So if two hosts begin at once, at least one of them finds the other's drain request.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import { differenceOf, type FailedTest, type TestFailure, testFailures } from "../../core/serving/test-connections.ts";
import { type FloatingAddress, peersOf, sharedWith } from "../../host/dataplane/floating/layout.ts";
import { isFollowed } from "../../host/dataplane/floating/ports.ts";
import { reportFlags, requestIdOf } from "../../host/dataplane/floating/reports.ts";
import { entryOf } from "../draining.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import { pathToPeer, type Trouble } from "../peer-paths.ts";
import { readHostNetwork } from "../peers.ts";
import { surveyPeers } from "../survey.ts";
import { type OutcomeOf, testRequestOf } from "./asked-tests.ts";
import { ageMsOf, type DrainRequest, prioritiesPort, type Service } from "./drain-request.ts";
import type { Inquiry } from "./inquiry.ts";
import { answerOf, lateAnswerOf, leftOutAnswerOf, testAnswerOf } from "./questions.ts";

export interface PeerReadiness {
  readonly address: IpAddress;
  readonly peer: IpAddress;
  /** The peer's kernel has noted this host's drain request. */
  readonly hasHeard: boolean;
  /** The peer has noted the request, its agent runs and has the rules of a drain, and the path to it has no trouble. */
  readonly isPrepared: boolean;
  /** The peer has a drain request of its own. This stays true while the peer's agent does not run. */
  readonly wantsToDrain: boolean;
  /** If both hosts want to drain, this host should withdraw its drain request. */
  readonly goesFirst: boolean;
  /** The peer runs version 0.3.0, which follows all moves and answers no question. */
  readonly isOlder: boolean;
  /** The services at which the peer does not listen, or whose test connection fails only there. */
  readonly missing: readonly Service[];
  readonly failedTests?: readonly FailedTest[];
  /** The services that a server of the peer binds only when the peer has the address. */
  readonly late: readonly Service[];
  /** This host keeps these ports and the peer leaves them out, so the peer would reset their connections. */
  readonly leftOut: readonly Service[];
  /** The services about which the peer has not answered. The agent asks only for a minute after each announcement. */
  readonly unanswered: readonly Service[];
  readonly trouble?: Trouble;
}

export interface Readiness {
  /** This host's agent announces the drain request, and has the rules of a drain. Only a returned report shows that. */
  readonly isPrepared: boolean;
  /** One for each address and peer. */
  readonly peers: readonly PeerReadiness[];
}

/** @param controlOf the outcome of this host's own test connection. It is called only if a peer's test connection has failed. */
export function readReadiness(
  kernelReader: FloatingKernelReader,
  addresses: readonly FloatingAddress[],
  drainRequest: DrainRequest | Inquiry,
  controlOf: OutcomeOf = () => "unknown",
): Readiness {
  const views = surveyPeers(kernelReader, addresses);
  const host = readHostNetwork(kernelReader.routes);
  let isPrepared = false;
  const peers = peersOf(addresses).flatMap((peer) => {
    const echoes = kernelReader
      .numbersOfPeer("echoes", peer)
      .filter((bits) => "ticket" in drainRequest && requestIdOf(bits) === drainRequest.ticket);
    isPrepared ||= echoes.some((bits) => bits & reportFlags.prepared);
    // The order matters: the peer's drain request must be read last.
    const kinds = ["prepared", "holding", "released", "negotiates", "leaves"] as const;
    const [prepared, holding, released, negotiates, leaves] = kinds.map((kind) => kernelReader.ofPeer(kind, peer));
    // The answers to an earlier request stay in the kernel for a moment, and a server may have started or stopped since.
    const fresh = new Set(kernelReader.numbersOfPeer("answers", peer, ageMsOf(drainRequest)));
    const answers = new Set(kernelReader.numbersOfPeer("answers", peer));
    const knowsPublishedUdp = drainRequest.services.some(
      (each) => each.port === prioritiesPort && answers.has(answerOf(each, true)),
    );
    const lacks = (service: Service): boolean =>
      service.port !== prioritiesPort &&
      (knowsPublishedUdp || !service.isPublishedUdp) &&
      fresh.has(answerOf(service, false)) &&
      !answers.has(lateAnswerOf(service));
    const tests = testsIn(fresh, controlOf);
    const path = pathToPeer(peer, addresses, host);
    return sharedWith(peer, addresses).map((address): PeerReadiness => {
      const trouble = views.get(address)?.find((view) => view.address === peer)?.trouble;
      const hasHeard = echoes.length > 0 && leaves !== undefined;
      const isOlder = [holding, released].some((set) => set?.has(address)) && negotiates?.has(address) === false;
      const own = drainRequest.services.filter((service) => service.address === address);
      const entry = entryOf(address, addresses);
      const kept = own.filter(({ protocol, port }) => entry !== undefined && isFollowed(entry, protocol, port));
      const failedTests = own.flatMap(tests.failed);
      return {
        address,
        peer,
        hasHeard,
        isPrepared: hasHeard && trouble === undefined && (isOlder || prepared?.has(address) === true),
        wantsToDrain: (leaves?.size ?? 0) > 0,
        goesFirst: !path.ok || peer < path.value.local,
        isOlder,
        missing: own.filter((service) => lacks(service) || tests.failed(service).length > 0),
        ...(failedTests.length > 0 && { failedTests }),
        late: own.filter((service) => answers.has(lateAnswerOf(service))),
        leftOut: kept.filter((service) => answers.has(leftOutAnswerOf(service))),
        unanswered: own.filter(
          (service) => tests.isOpen(service) || ![true, false].some((listens) => fresh.has(answerOf(service, listens))),
        ),
        ...(trouble && { trouble }),
      };
    });
  });
  return { isPrepared, peers };
}

/** Compares a peer's test connections with this host's. `isOpen`: the peer's test connection has failed, and the control still runs. */
function testsIn(
  answers: ReadonlySet<number>,
  controlOf: OutcomeOf,
): { failed(service: Service): FailedTest[]; isOpen(service: Service): boolean } {
  const failureOf = (service: Service): TestFailure | undefined =>
    testFailures.find((outcome) => answers.has(testAnswerOf(service, outcome)));
  return {
    failed(service) {
      const outcome = failureOf(service);
      return outcome === undefined ? [] : differenceOf(testRequestOf(service), outcome, controlOf(service));
    },
    isOpen: (service) => failureOf(service) !== undefined && controlOf(service) === undefined,
  };
}
