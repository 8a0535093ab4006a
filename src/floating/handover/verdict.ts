/** Finds what the peers lack for a handover. Pure. */

import { logCommand } from "../../core/api/log-command.ts";
import { failedTestsText } from "../../core/serving/test-connections.ts";
import type { Trouble } from "../peer-paths.ts";
import { prioritiesPort, type Service } from "../planned/drain-request.ts";
import type { PeerReadiness, Readiness } from "../planned/readiness.ts";

export interface Objection extends Trouble {
  /** The host gives up its drain request if the objection still holds this long after the announcement. */
  readonly patienceMs: number;
}

export const portOf = ({ protocol, port }: Service): string => `${protocol}/${port}`;

const inquiryMs = 6_000;
const answerMs = 30_000;
/** A peer that has just resumed or started needs a moment to say so. */
const settledMs = 3_000;

/**
 * Undefined if the host may go on. Any peer that stays may get an address, so each of them must be ready.
 * @param lacksTooMuch whether a peer that does not listen at some services must not get their address
 * @param wasHealthy every address has had a healthy peer. An agent sends no test packets while it writes the rules of the drain.
 */
export function objectionTo(
  { isPrepared, peers }: Readiness,
  lacksTooMuch: (peer: PeerReadiness) => boolean,
  wasHealthy = false,
): Objection | undefined {
  for (const ofAddress of Map.groupBy(peers, ({ address }) => address).values()) {
    const alive = ofAddress.filter(({ trouble }) => trouble === undefined);
    const trouble = ofAddress[0]?.trouble;
    if (alive.length === 0 && trouble !== undefined)
      return { ...trouble, patienceMs: wasHealthy ? answerMs : settledMs };
    const staying = alive.filter(({ wantsToDrain }) => !wantsToDrain);
    if (staying.length === 0)
      return {
        found: `${alive.map(({ peer }) => peer).join(", ")} is drained, or has begun to drain`,
        next: "run  baton resume  there when it is ready, and try again",
        patienceMs: alive.every(({ goesFirst }) => goesFirst) ? settledMs : 3 * settledMs,
      };
    const late =
      alive.find((peer) => !peer.isPrepared) ?? staying.find((peer) => !peer.isOlder && peer.unanswered.length > 0);
    if (late !== undefined || !isPrepared) {
      const found = `baton's agent on ${isPrepared ? late?.peer : "this host"} has not prepared the drain`;
      const next = `start or restart that agent; if it runs, read its log:  ${logCommand("agent")}`;
      return { found, next, patienceMs: answerMs };
    }
    const lacking = staying.find((peer) => peer.missing.length > 0 && lacksTooMuch(peer));
    if (lacking !== undefined) {
      const next = `start the server there. If no client needs these ports, drain with  --ignore ${lacking.missing.map(portOf).join(",")}`;
      return { found: lackText(lacking), next, patienceMs: 0 };
    }
    const differing = staying.find((peer) => peer.leftOut.length > 0 && lacksTooMuch(peer));
    if (differing !== undefined) {
      const ports = differing.leftOut.map(portOf).join(",");
      const next = `give both hosts the same ports, as with  baton floating init --include ${ports}  there`;
      // An answer from before a change of the peer's ports stays in the kernel for a moment.
      return { found: leftOutText(differing), next, patienceMs: settledMs };
    }
  }
  return undefined;
}

/**
 * What a dry run makes of the peers' answers. No host prepares for it, and version 0.6.0 answers only during a drain. So a peer that
 * is still silent after `waitedMs` is no objection.
 */
export function asIfPrepared({ peers }: Readiness, waitedMs: number): Readiness {
  const isSilent = ({ peer }: PeerReadiness): boolean =>
    waitedMs >= inquiryMs &&
    peers.some((each) => each.peer === peer && each.unanswered.some(({ port }) => port === prioritiesPort));
  return {
    isPrepared: true,
    peers: peers.map((each) => ({
      ...each,
      isPrepared: true,
      goesFirst: true,
      isOlder: each.isOlder || isSilent(each),
    })),
  };
}

export function hasHealthyPeers({ peers }: Readiness): boolean {
  const served = new Set(peers.flatMap(({ address, trouble }) => (trouble === undefined ? address : [])));
  return peers.every(({ address }) => served.has(address));
}

/** Whether the peer listens at none of the services, of all addresses that it shares with this host. */
export function lacksAll({ peers }: Readiness, { peer }: PeerReadiness, services: readonly Service[]): boolean {
  return peers
    .filter((each) => each.peer === peer)
    .every(({ address, missing }) =>
      services.every((each) => each.address !== address || missing.map(portOf).includes(portOf(each))),
    );
}

/** What the operator should know although the host goes on. */
export function warningsOf({ peers }: Readiness): string[] {
  const warnings = peers.flatMap((each) => {
    if (each.trouble !== undefined) return each.trouble.found;
    if (each.isOlder) return `${each.peer} has an earlier version of baton, which does not say where it listens`;
    if (each.wantsToDrain) return [];
    return [
      ...(each.missing.length > 0 ? [lackText(each)] : []),
      ...(each.leftOut.length > 0 ? [leftOutText(each)] : []),
    ];
  });
  return [...new Set(warnings)];
}

function leftOutText({ peer, address, leftOut }: PeerReadiness): string {
  return `${peer} leaves out ${leftOut.map(portOf).join(", ")} of ${address}, so a drain breaks those connections`;
}

type Lack = Pick<PeerReadiness, "peer" | "address" | "missing" | "failedTests">;

/** The peer has the address, and a server has not bound it. */
export function unboundTrouble(lack: Lack): Trouble {
  const next = "let the server there follow the host's addresses, as dnsmasq does with bind-dynamic";
  return { found: `${lackText(lack)}, although it has the address`, next };
}

export function unconfirmedText({ peer, address, missing }: Lack): string {
  return `${peer} has not said whether it listens at ${missing.map(portOf).join(", ")} of ${address}`;
}

function lackText({ peer, address, missing, failedTests = [] }: Lack): string {
  const absent = missing.map(portOf).filter((port) => !failedTests.some((one) => one.port === port));
  const texts = absent.length === 0 ? [] : [`${peer} does not listen at ${absent.join(", ")} of ${address}`];
  if (failedTests.length > 0)
    texts.push(
      `${peer} would not serve the clients of ${address}: ${failedTestsText(failedTests)} there, but not here`,
    );
  return texts.join("; ");
}
