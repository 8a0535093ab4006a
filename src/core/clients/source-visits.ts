/** Remembers whom the source of a move has served, and finds those who still arrive there. Times are monotonic. */
import { comparePorts, type Port, partsOfPort } from "../flow/port.ts";
import {
  anybody,
  keyOfVisit,
  type NotedVisit,
  type ServedVisit,
  type SourceReport,
  type Stray,
  sampleOf,
  type Visit,
} from "./visits.ts";

/** Every move is watched for this long. */
const earlyMs = 400;
/** The next client is expected for this long after the last one. */
const expectedMs = 1_500;
/** No client is awaited for longer than this after the move. */
export const pendingMaxMs = 10_000;
/** Packets that were on their way at the move arrive within this time. */
const inFlightMs = 300;
/** Neighbours act on an announcement within this time. */
const learningMs = 1_000;
/** A lost announcement has been repeated by then. keepalived repeats it after 5 s. */
const repeatedMs = 6_000;
const recentMs = 2_500;
/** Arrivals have ceased after this time without one. */
const ceasedMs = 10_000;
/** A TCP port serves {@link anybody} if this many senders have just had connections, and none was turned away. */
const streamSenders = 8;

export class SourceVisits {
  #movedMs: number | undefined;
  #known: readonly Visit[] = [];
  #ended: readonly Visit[] = [];
  readonly #guardedPorts = new Set<Port>();
  /** For each port, when a client last arrived. */
  readonly #arrivedMs = new Map<Port, number>();

  get hasMoved(): boolean {
    return this.#movedMs !== undefined;
  }

  /** `served`: the visits of the host's open and recent connections. */
  noteMove(served: readonly ServedVisit[], nowMs: number): void {
    this.#movedMs = nowMs;
    this.#ended = served.filter(({ hasEnded }) => hasEnded);
    this.#learn(served, new Set());
  }

  /**
   * `isAnnounced`: the address has left this host, and moves by ARP or neighbour discovery. Routes may take any time to converge,
   * and a private address may have other clients, so arrivals prove nothing otherwise.
   */
  report(all: readonly NotedVisit[], isAnnounced: boolean, nowMs: number): SourceReport {
    const movedMs = this.#movedMs;
    const noted = all.filter(({ client }) => client !== anybody);
    const before = noted.filter(({ atMs }) => atMs.asked < (movedMs ?? nowMs) - inFlightMs);
    for (const visit of noted)
      if (visit.atMs.asked < (movedMs ?? -Infinity) && isTurnedAway(visit)) this.#guardedPorts.add(visit.port);
    const served = noted.filter(isServed);
    const guarded = Array.from(this.#guardedPorts, (port) => ({ client: anybody, port }));
    this.#learn(
      [...served, ...streamsIn([...served, ...this.#ended])],
      new Set([...before.filter(isTurnedAway), ...guarded].map(keyOfVisit)),
    );
    this.#ended = [];
    const known = new Set(this.#known.map(keyOfVisit));
    for (const visit of noted)
      if (isServed(visit) || known.has(keyOfVisit(visit)))
        this.#arrivedMs.set(visit.port, Math.max(visit.atMs.asked, this.#arrivedMs.get(visit.port) ?? -Infinity));
    if (movedMs === undefined) return { stage: "early", known: [], strays: [] };
    const strays = [...(isAnnounced ? this.#arrivedMs : [])].flatMap(([port, atMs]) => {
      const kind = kindOfStray(atMs - movedMs, nowMs - movedMs);
      return kind === undefined ? [] : { port, kind };
    });
    strays.sort((one, other) => comparePorts(one.port, other.port));
    return { stage: this.#stageAt(movedMs, nowMs), known: this.#known, strays };
  }

  #stageAt(movedMs: number, nowMs: number): SourceReport["stage"] {
    if (nowMs - movedMs < earlyMs) return "early";
    if (nowMs - movedMs >= pendingMaxMs) return "late";
    const lastMs = Math.min(movedMs + inFlightMs, Math.max(...this.#arrivedMs.values()));
    return nowMs - lastMs < expectedMs ? "expecting" : "judging";
  }

  #learn(served: readonly Visit[], turnedAway: ReadonlySet<string>): void {
    const all = new Map(
      [...this.#known, ...served].map(({ client, port }) => [keyOfVisit({ client, port }), { client, port }]),
    );
    for (const key of turnedAway) all.delete(key);
    this.#known = sampleOf(all.values());
  }
}

/** The sources of datagrams may be forged. */
function streamsIn(visits: readonly Visit[]): Visit[] {
  return [...Map.groupBy(visits, ({ port }) => port)]
    .filter(
      ([port, ofPort]) => partsOfPort(port).protocol === "tcp" && new Set(ofPort.map(keyOfVisit)).size >= streamSenders,
    )
    .map(([port]) => ({ client: anybody, port }));
}

function isServed({ port, atMs: { completed, answered, admitted } }: NotedVisit): boolean {
  return partsOfPort(port).protocol === "tcp"
    ? completed !== undefined && answered !== undefined
    : (answered ?? admitted) !== undefined;
}

/** The source has not answered the sender's last packet, for example because it has banned the sender. */
function isTurnedAway({ atMs: { asked, answered = -Infinity, admitted = -Infinity } }: NotedVisit): boolean {
  return asked - Math.max(answered, admitted) > inFlightMs;
}

/** Both times count from the move. */
function kindOfStray(arrivedMs: number, nowMs: number): Stray["kind"] | undefined {
  if (arrivedMs < inFlightMs) return undefined;
  if (arrivedMs >= repeatedMs) return nowMs - arrivedMs < ceasedMs ? "lasting" : "ceased";
  if (nowMs - arrivedMs < recentMs) return "recent";
  if (arrivedMs < learningMs) return undefined;
  return nowMs < repeatedMs ? "recent" : "ceased";
}
