/**
 * The numbers by which the hosts of a planned drain tell each other about its clients (PROTOCOL.md). The target sends its report,
 * and the source its judgement. Each number is a hash, so the receiver tests those that it can expect. Pure.
 */
import { type Finding, type Judgement, plainOutcomes, portOutcomes } from "../../core/clients/judgement.ts";
import { fates, keyOfVisit, type TargetReport, type Visit } from "../../core/clients/visits.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { type Port, parsePort, partsOfPort } from "../../core/flow/port.ts";
import { fnv1a32 } from "../../core/flow/shard.ts";

/** The numbers that a peer has sent in one go. */
export type Round = ReadonlySet<number>;

export const roundStart: number = fnv1a32("clients start");
export const roundEnd: number = fnv1a32("clients end");
/** The numbers of a round that arrive together may differ this much in their ages. */
const jitterMs = 10;
const udpBit = 1 << 16;

const hashOf = (address: IpAddress, ...words: readonly string[]): number =>
  fnv1a32(["clients", address, ...words].join(" "));

/** The newest round, from the ages of the numbers in the kernel. Undefined while it is incomplete. */
export function lastRound(agesMs: ReadonlyMap<number, number>): Round | undefined {
  const startMs = agesMs.get(roundStart);
  if (startMs === undefined) return new Set();
  const round = new Set([...agesMs].flatMap(([value, ageMs]) => (ageMs <= startMs + jitterMs ? value : [])));
  return round.has(roundEnd) ? round : undefined;
}

export function numbersOfReport(address: IpAddress, { wasAsked, hasServed, failures }: TargetReport): number[] {
  return [
    hashOf(address, "holds", hasServed ? "served" : wasAsked ? "asked" : "idle"),
    ...failures.map((visit) => hashOf(address, keyOfVisit(visit), visit.fate)),
  ];
}

/** Undefined unless the sender holds the address. The report has only the failures of the `known` visits. */
export function reportIn(round: Round, address: IpAddress, known: readonly Visit[]): TargetReport | undefined {
  const state = ["served", "asked", "idle"].find((word) => round.has(hashOf(address, "holds", word)));
  if (state === undefined) return undefined;
  const failures = known.flatMap((visit) =>
    fates.filter((fate) => round.has(hashOf(address, keyOfVisit(visit), fate))).map((fate) => ({ ...visit, fate })),
  );
  return { wasAsked: state !== "idle", hasServed: state === "served", failures };
}

/** A finding takes two numbers. The port can be computed from the first, and the second confirms it. */
export function numbersOfJudgement(address: IpAddress, { findings, otherwise }: Judgement): number[] {
  return [
    hashOf(address, "otherwise", otherwise),
    ...findings.flatMap(({ port, outcome }) => [
      (hashOf(address, outcome) ^ bitsOfPort(port)) >>> 0,
      hashOf(address, outcome, port),
    ]),
  ];
}

export function judgementIn(round: Round, address: IpAddress): Judgement | undefined {
  const otherwise = plainOutcomes.find((outcome) => round.has(hashOf(address, "otherwise", outcome)));
  if (otherwise === undefined) return undefined;
  const findings = portOutcomes.flatMap((outcome) => {
    const hash = hashOf(address, outcome);
    const found: Finding[] = [];
    for (const value of round) {
      const port = portOfBits((value ^ hash) >>> 0);
      if (port !== undefined && round.has(hashOf(address, outcome, port))) found.push({ port, outcome });
    }
    return found;
  });
  return { findings, otherwise };
}

function bitsOfPort(port: Port): number {
  const { protocol, number } = partsOfPort(port);
  return (protocol === "udp" ? udpBit : 0) | number;
}

function portOfBits(bits: number): Port | undefined {
  return bits < 2 * udpBit ? parsePort(`${bits & udpBit ? "udp" : "tcp"}/${bits % udpBit}`) : undefined;
}
