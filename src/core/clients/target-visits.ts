/** Finds the visits that fail at the host to which an address has moved. Times are monotonic. */
import { type Port, partsOfPort } from "../flow/port.ts";
import {
  anybody,
  type FailedVisit,
  type Fate,
  keyOfVisit,
  type NotedVisit,
  sampleOf,
  type TargetReport,
  type VisitEvent,
} from "./visits.ts";

/** A visit fails if its sender asks again after this time. TCP repeats a SYN after a second. */
const repeatMs = 700;
/** How long the repetition is awaited. One lost packet proves nothing. */
const silenceMs = 3_500;
/** How long a port may lack its listener, because a server restarts or binds the address late. */
const bindMs = 5_000;
/** A port that answers this many senders works, however many others fail. */
const workingSenders = 16;
/** A port fails for {@link anybody} with this many senders. */
const failingSenders = 4;

interface Failure {
  readonly sinceMs: number;
  readonly hasListener: boolean;
}

export class TargetVisits {
  readonly #sinceMs: number;
  #wasAsked = false;
  #hasServed = false;
  readonly #passedPorts = new Set<Port>();
  #failures: ReadonlyMap<string, Failure> = new Map();
  /** Visits that were answered once. If the firewall drops them later, it has limited or banned their sender. */
  #passed: ReadonlySet<string> = new Set();

  /** Earlier notes don't count. */
  constructor(sinceMs: number) {
    this.#sinceMs = sinceMs;
  }

  report(noted: readonly NotedVisit[], listening: readonly Port[], nowMs: number): TargetReport {
    const visits = noted.filter((visit) => this.#has(visit, "asked") && visit.client !== anybody);
    this.#wasAsked ||= visits.length > 0;
    this.#hasServed ||= visits.some(
      (visit) => this.#has(visit, "answered") && (!isTcp(visit) || this.#has(visit, "completed")),
    );
    this.#passed = new Set(
      visits.filter((visit) => passedMs(visit) >= this.#sinceMs || this.#passed.has(keyOfVisit(visit))).map(keyOfVisit),
    );
    const failures = new Map<string, Failure>();
    const reported = [...Map.groupBy(visits, ({ port }) => port)].flatMap(([port, ofPort]) => {
      const hasListener = listening.includes(port);
      const failed: FailedVisit[] = [];
      let firstMs = nowMs;
      for (const visit of ofPort) {
        const symptom = this.#symptomOf(visit, hasListener);
        if (symptom === undefined) continue;
        const failure = this.#failureOf(visit, hasListener, nowMs);
        failures.set(keyOfVisit(visit), failure);
        firstMs = Math.min(firstMs, failure.sinceMs);
        const fate = fateOf(visit, symptom, failure, nowMs);
        if (fate !== undefined) failed.push({ client: visit.client, port, fate });
      }
      if (ofPort.some((visit) => this.#passed.has(keyOfVisit(visit)))) this.#passedPorts.add(port);
      if (failed.length > 0 && !this.#passedPorts.has(port))
        return [...failed, { client: anybody, port, fate: commonFate(failed) }];
      const others = ofPort.filter((visit) => !failures.has(keyOfVisit(visit)) && passedMs(visit) >= firstMs).length;
      return others > failed.length || others >= workingSenders ? [] : failed;
    });
    this.#failures = failures;
    return { wasAsked: this.#wasAsked, hasServed: this.#hasServed, failures: sampleOf(reported) };
  }

  #has({ atMs }: NotedVisit, event: VisitEvent): boolean {
    return (atMs[event] ?? -Infinity) >= this.#sinceMs;
  }

  /** An answer without a complete handshake is no symptom, because a SYN with a forged source leaves the same notes. */
  #symptomOf(visit: NotedVisit, hasListener: boolean): Fate | undefined {
    const { refused = -Infinity, answered = -Infinity } = visit.atMs;
    const isRefused = isTcp(visit)
      ? this.#has(visit, "refused") && refused > answered
      : !hasListener && this.#has(visit, "admitted") && !this.#has(visit, "answered");
    if (isRefused) return "refused";
    return !this.#passed.has(keyOfVisit(visit)) && (isTcp(visit) || this.#has(visit, "entered"))
      ? "unanswered"
      : undefined;
  }

  /** A failure begins anew after an answer, and when a server starts or stops. */
  #failureOf(visit: NotedVisit, hasListener: boolean, nowMs: number): Failure {
    const known = this.#failures.get(keyOfVisit(visit));
    if (known === undefined || (visit.atMs.answered ?? -Infinity) > known.sinceMs)
      return { sinceMs: visit.atMs.asked, hasListener };
    return known.hasListener === hasListener ? known : { sinceMs: nowMs, hasListener };
  }
}

const isTcp = ({ port }: NotedVisit): boolean => partsOfPort(port).protocol === "tcp";

function commonFate(failed: readonly FailedVisit[]): Fate {
  const isCommon = (fate: Fate): boolean => failed.filter((visit) => visit.fate === fate).length >= failingSenders;
  return (["refused", "unanswered"] as const).find(isCommon) ?? "pending";
}

function passedMs({ atMs: { answered = -Infinity, admitted = -Infinity, completed = -Infinity } }: NotedVisit): number {
  return Math.max(answered, admitted, completed);
}

function fateOf(
  { atMs }: NotedVisit,
  symptom: Fate,
  { sinceMs, hasListener }: Failure,
  nowMs: number,
): Fate | undefined {
  if (!hasListener) return nowMs - sinceMs >= bindMs ? symptom : "pending";
  if (atMs.asked - sinceMs >= repeatMs) return symptom;
  return nowMs - atMs.asked < silenceMs ? "pending" : undefined;
}
