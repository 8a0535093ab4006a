/**
 * Chooses the few questions that all claims on one device ask in a round (SPEC X14).
 *
 * A holder sends one of its claims in each round, as a *heartbeat*. A standby groups its addresses by the host that has
 * answered for them. It asks nothing while it hears that host's heartbeats. Otherwise it asks for one address of the group
 * in each round, and the result counts for the whole group. An address without a known host needs questions of its own.
 *
 * The default budget causes these delays:
 * - A host takes about five addresses in two seconds, because it asks three times whether each is free.
 * - A standby whose agent starts learns the holders of at least four addresses a second. If the holder is dead already, the
 *   standby takes about three addresses in two seconds.
 * - A standby checks one address of a living holder a second, and begins with the one that it has not heard for the longest time.
 *   So it notices late that the holder has lost a single address.
 * - If more than two holders die or send no heartbeats while no coordinator leads, a standby asks two of them at a time.
 */
import type { IpAddress } from "../flow/address.ts";
import type { Claim, Question, Sighting } from "./claim.ts";
import type { Missing } from "./link-watch.ts";
import type { ProbeKind } from "./packet-budget.ts";

/** Both methods return false if their budget is used up. */
export interface ProbePort {
  readonly probesPerSecond: number;
  ask(question: Question, kind: ProbeKind): boolean;
  /** Sends a claim at the pace of announcements. */
  announce(question: Question): boolean;
}

/** One question, and the claims for which its result counts. */
interface Probe {
  readonly claim: Claim;
  readonly group?: readonly Claim[];
  readonly kind?: ProbeKind;
}

const ticksPerSecond = 4;
/** Four rounds use four shares of the budget. The fifth is for the router, for announcements and for segment tests. */
const shares = 5;
/** The claims that a host announces after a conflict uncover further conflicts. Those cause no repetition. */
const conflictPauseTicks = 8;

export class ProbePlan {
  readonly #port: ProbePort;
  /** The hosts whose claims have arrived in this round, each with the number of such rounds in a row. */
  #heartbeats: ReadonlyMap<string, number> = new Map();
  /** The hosts that were not asked in the last round, because of their heartbeats. */
  #trusted: ReadonlySet<string> = new Set();
  #heard = new Set<string>();
  #firstProbes: readonly Probe[] = [];
  #unannounced = new Set<Claim>();
  #missing: Missing = "nothing";
  #rounds = 0;
  readonly #ticksSince = { heartbeat: 0, audit: 0, conflict: conflictPauseTicks };

  constructor(port: ProbePort) {
    this.#port = port;
  }

  /** Whether {@link confirmSilence} must follow this round. */
  get awaitsAnswers(): boolean {
    return this.#firstProbes.length > 0;
  }

  /** As of the last round. */
  get missing(): Missing {
    return this.#missing;
  }

  /** Before the claims' round: applies what a host has said about one address to its other addresses. */
  hear(claims: readonly Claim[], seen: ReadonlyMap<IpAddress, readonly Sighting[]>): void {
    const about = ({ place }: Claim): readonly Sighting[] => seen.get(place.address) ?? [];
    const beating = [...seen.values()].flat().filter(({ holds, rank }) => holds && rank !== undefined);
    this.#heartbeats = new Map(beating.map(({ from }) => [from, (this.#heartbeats.get(from) ?? 0) + 1]));
    this.#heard = new Set(this.#heartbeats.keys());
    const answers = (host: string, group: readonly Claim[]): boolean =>
      group.flatMap(about).some(({ holds, from }) => holds && from === host);
    const held = claims.filter(({ holds }) => holds);
    const contesting = new Set(held.flatMap(about).flatMap(({ rank, from }) => (rank === undefined ? [] : from)));
    for (const claim of held) claim.contestBy(contesting);
    for (const [rival, group] of byHost(held)) if (answers(rival, group)) for (const claim of group) claim.hearHost();
    for (const [host, group] of byHost(claims.filter(({ holds }) => !holds))) {
      // A standby that has taken one address of a silent host has probably taken others too.
      const taken = group.filter(
        (one) => one.missesHost && about(one).some(({ holds, from }) => holds && from !== host),
      );
      const firstTurn = Math.min(...taken.map(turnOf));
      if (answers(host, group)) this.#heard.add(host);
      for (const claim of group) {
        if (this.#heard.has(host)) claim.hearHost();
        if (turnOf(claim) >= firstTurn) claim.forgetHost();
      }
    }
  }

  /** After the claims' round. `hasConflict`: another machine has turned up for an address that this host claims. */
  ask(claims: readonly Claim[], ticks: number, hasConflict: boolean): void {
    const since = this.#ticksSince;
    for (const event of ["heartbeat", "audit", "conflict"] as const) since[event] += ticks;
    this.#rounds++;
    this.#announceClaims(claims, hasConflict);
    const oldestFirst = claims.filter(({ canAsk }) => canAsk).sort((a, b) => b.unaskedTicks - a.unaskedTicks);
    const { suspects, polls, first } = this.#hostProbes(oldestFirst);
    const lacksAnswer = claims.some(({ isSuspicious }) => isSuspicious);
    const missesHost = suspects.some(({ claim }) => claim.isSuspicious);
    this.#missing = missesHost ? "host" : lacksAnswer ? "answer" : "nothing";
    const { pressing, idle, audit } = this.#addressProbes(oldestFirst);
    const heartbeats = this.#heartbeatProbes(oldestFirst, ticks);
    const rivals = [...byHost(oldestFirst.filter(({ holds }) => holds)).values()].flatMap(probeOf);
    const overdue = since.heartbeat >= ticksPerSecond ? heartbeats.splice(0, 1) : [];
    // Heartbeats precede further polls. Otherwise hosts that poll each other would never find room for them again.
    const furtherPolls = polls.splice(1).map((probe): Probe => ({ ...probe, kind: "ordinary" }));
    const wanted = [suspects, polls, overdue, audit, pressing, rivals, heartbeats, furtherPolls, idle].flat();
    const limit = Math.floor(this.#port.probesPerSecond / shares) * Math.min(Math.max(ticks, 1), 2);
    const sent: Probe[] = [];
    for (const probe of wanted) {
      const { claim, group = [], kind = "ordinary" } = probe;
      if (sent.length >= limit || claim.unaskedTicks === 0 || !this.#port.ask(claim.question, kind)) continue;
      sent.push(probe);
      claim.noteQuestion("own");
      for (const other of group) other.noteQuestion("host");
      if (overdue.includes(probe) || heartbeats.includes(probe)) since.heartbeat = 0;
      if (audit.includes(probe)) since.audit = 0;
    }
    this.#firstProbes = first.filter((probe) => sent.includes(probe));
  }

  /**
   * Call it shortly after the round. If the first question after a missed heartbeat has no answer, that heartbeat counts as an
   * unanswered question. So the standby takes over, and warns the leader, as early as if it had asked in every round.
   */
  confirmSilence(isAnswered: (address: IpAddress) => boolean): void {
    for (const { claim, group = [] } of this.#firstProbes) {
      if (isAnswered(claim.place.address)) continue;
      for (const member of group) member.missHeartbeat();
      this.#missing = "host";
    }
    this.#firstProbes = [];
  }

  /** After a partition the other host must learn of all claims at once, also if only its kernel reads them. */
  #announceClaims(claims: readonly Claim[], hasConflict: boolean): void {
    const begins = hasConflict && this.#ticksSince.conflict >= conflictPauseTicks && this.#unannounced.size === 0;
    const due = claims.filter((claim) => (begins || this.#unannounced.has(claim)) && claim.isRanked && claim.canAsk);
    this.#unannounced = new Set(due);
    if (due.length > 0) this.#ticksSince.conflict = 0;
    for (const claim of due) {
      if (!this.#port.announce(claim.question)) return;
      claim.noteQuestion("own");
      this.#unannounced.delete(claim);
    }
  }

  /** `suspects`: hosts that have fallen silent, of which `first` did so in this round. `polls`: other hosts without heartbeats. */
  #hostProbes(claims: readonly Claim[]): Record<"suspects" | "first" | "polls", Probe[]> {
    const [suspects, first, polls]: [Probe[], Probe[], Probe[]] = [[], [], []];
    const trusted = new Set<string>();
    for (const [host, group] of byHost(claims.filter(({ holds }) => !holds))) {
      // A host that has given way asks all the time, because its questions tell the holder of its connections.
      if ((this.#heartbeats.get(host) ?? 0) > 1 && !group.some(({ wants }) => wants)) {
        trusted.add(host);
        continue;
      }
      const isUrgent = group.some(({ isPressing, hasLink }) => isPressing && hasLink);
      for (const plain of probeOf(group)) {
        const probe: Probe = isUrgent ? { ...plain, kind: "failover" } : plain;
        if (!isUrgent || this.#heard.has(host)) polls.push(probe);
        else if (this.#trusted.has(host)) first.push(probe);
        else (probe.claim.unanswered > 0 ? suspects : polls).push(probe);
      }
    }
    this.#trusted = trusted;
    const unpolledTicks = ({ group = [] }: Probe): number => Math.min(...group.map(({ unaskedTicks }) => unaskedTicks));
    polls.sort((a, b) => unpolledTicks(b) - unpolledTicks(a));
    return { suspects: [...suspects.sort(furthestFirst), ...first], first, polls };
  }

  /** `audit` finds an address that a living host has lost. `idle` addresses are free, but this host may not take them. */
  #addressProbes(claims: readonly Claim[]): Record<"pressing" | "idle" | "audit", Probe[]> {
    const alone = claims.filter(({ holds, host, isMissing }) => {
      if (host === undefined) return !holds;
      return isMissing && (holds || this.#heard.has(host));
    });
    const unheard = claims
      .filter(({ holds, host = "", isMissing }) => !holds && !isMissing && this.#trusted.has(host))
      .filter(({ unheardTicks }) => unheardTicks >= ticksPerSecond)
      .sort((a, b) => b.unheardTicks - a.unheardTicks);
    const pressing = probesOf(alone.filter(({ isPressing }) => isPressing)).sort(furthestFirst);
    // An operator waits for an inquiry, and clients wait for an address that this host was given.
    const isStandby = ({ claim }: Probe): number => Number(claim.order !== undefined && !claim.wants);
    return {
      pressing: pressing.sort((a, b) => isStandby(a) - isStandby(b)),
      idle: probesOf(alone.filter(({ isPressing }) => !isPressing).slice(0, 1)),
      audit: this.#ticksSince.audit < ticksPerSecond ? [] : probesOf(unheard.slice(0, 1)),
    };
  }

  /** Nobody watches an address without standbys, so its claim leaves at most once a second. */
  #heartbeatProbes(claims: readonly Claim[], ticks: number): Probe[] {
    const due = claims.filter(({ holds, order, unaskedTicks }) => holds && (order || unaskedTicks >= ticksPerSecond));
    // The former holder of such an address may return with it, and without an agent.
    const inherited = this.#rounds % ticksPerSecond === 0 ? due.find(({ isInherited }) => isInherited) : undefined;
    return probesOf([...new Set([...(inherited ? [inherited] : []), ...due])].slice(0, ticks));
  }
}

const turnOf = ({ order, wants }: Claim): number => (wants ? 0 : (order?.turn ?? 0));
const probesOf = (claims: readonly Claim[]): Probe[] => claims.map((claim) => ({ claim }));
/** Finishes one address or host before it begins the next. */
const furthestFirst = (a: Probe, b: Probe): number => b.claim.unanswered - a.claim.unanswered;

/** An address that has already gone unanswered says the least about its host. */
function probeOf(group: readonly Claim[]): Probe[] {
  const claim = group.find(({ isMissing }) => !isMissing) ?? group[0];
  return claim === undefined ? [] : [{ claim, group }];
}

function byHost(claims: readonly Claim[]): ReadonlyMap<string, readonly Claim[]> {
  const groups = Map.groupBy(claims, ({ host }) => host ?? "");
  groups.delete("");
  return groups;
}
