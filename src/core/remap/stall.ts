/**
 * Judges from readings, about one a second, whether the old connections of a drain work, and where their packets are lost
 * (SPEC R20). There are two kinds of evidence:
 *
 * - A *leak*: packets are counted at one point of the way, and hardly any at the points after it.
 * - A *jam*: most connections that are not idle have stalled at once. The counters then only tell the place.
 *
 * Stalled connections send less and less often. So a verdict stays until packets pass and the connections work again.
 */
import type { ProgressCounts } from "../flow/progress.ts";
import {
  type Direction,
  directions,
  isWithinHost,
  type Section,
  type StallPlace,
  sections,
  type WayCounts,
} from "./stall-places.ts";

export interface Reading {
  /** Monotonic. */
  readonly atMs: number;
  readonly atSwitch: number;
  readonly open: number;
  readonly progress: ProgressCounts;
  /** Absent if the source is a relay, whose connections use no channel, or if the holder reports no counters. */
  readonly way?: Readonly<Record<Direction, WayCounts>>;
  readonly answersDirectly: boolean;
}

interface Leak {
  readonly sinceMs: number;
  readonly lastMs: number;
  readonly packets: number;
  /** Readings with new packets, none of which has passed. */
  readonly readings: number;
  readonly isProven: boolean;
}

interface Jam {
  /** The first reading of the jam, or the last one with a proven leak. */
  readonly first: Reading;
  /** The newest readings at that time, including `first`. */
  readonly untilFirst: readonly Reading[];
  readonly stalledMax: number;
  /** Readings in a row whose counters suggest another place than the verdict. */
  readonly doubts: number;
}

export interface StallState {
  /** The newest readings, oldest first. */
  readonly readings: readonly Reading[];
  readonly leaks: Readonly<Partial<Record<StallPlace, Leak>>>;
  readonly jam?: Jam;
  /** The verdict; absent: the connections work. */
  readonly place?: StallPlace;
}

export const noStall: StallState = { readings: [], leaks: {} };

/** Evidence must last this long. The connections of a jam have been silent for more than a second before it. */
const confirmMs = { leak: 2_800, jam: 1_800 } as const;
/** Longer than the pause between retransmissions at the start of a jam, which is up to 3.2 s. */
const retransmitsWithinMs = 3_800;
/** A section leaks if less than this share of the bytes passes it. */
const passingShare = 0.1;
/** Packets that must have leaked: one for each open connection, within these limits. */
const leakedPackets = { min: 3, max: 10 } as const;
/** Longer than the longest pause between TCP's retransmissions. */
const leakQuietMs = 130_000;
/** Connections that must have stalled: most of those at the switch, within these limits. Fewer may be dead clients. */
const stalledConnections = { min: 4, max: 10 } as const;
/** Connections stall "at once" within so many readings. */
const onsetReadings = 6;
const readingsMax = 12;
const doubtsMax = 3;
/** In a jam, a section between hosts is the place if it loses this share. Their counters are read at different times. */
const suspectShare = 1 / 3;
/** A section within a host is the place if it loses this much for each stalled connection: one small packet. */
const suspectBytes = 40;

export function judge(state: StallState, now: Reading): StallState {
  const last = state.readings.at(-1);
  if (last === undefined || hasRestarted(last, now)) return { ...noStall, readings: [now] };
  const readings = [...state.readings, now].slice(-readingsMax);
  const leaks: Partial<Record<StallPlace, Leak>> = {};
  for (const section of sectionsOf(now)) {
    const leak = followLeak(state.leaks[section.place], section, passedEarly(section, state.readings), last, now);
    if (leak !== undefined) leaks[section.place] = leak;
  }
  const proven = sections.find(({ place }) => leaks[place]?.isProven)?.place;
  const stalledMax = Math.max(state.jam?.stalledMax ?? 0, now.progress.stalled);
  const begun = { first: now, untilFirst: readings, stalledMax, doubts: 0 };
  if (proven !== undefined) return { readings, leaks, jam: begun, place: proven };
  if (state.jam === undefined) return { readings, leaks, ...(beginsJam(readings, now) && { jam: begun }) };
  // A sample may show a stalled connection as working, just after its retransmission.
  if (!isJammed(now) && !isJammed(last)) return { readings, leaks };
  return { readings, leaks, ...judgeJam({ ...state.jam, stalledMax }, state.place, leaks, last, now) };
}

/** Counters start from zero if another program has removed the rules. */
function hasRestarted(last: Reading, now: Reading): boolean {
  return directions.some((direction) => grown(direction, last, now).some((bytes) => bytes < 0));
}

/** With direct return, most answers don't go to the target. */
function sectionsOf({ way, answersDirectly }: Reading): typeof sections {
  return sections.filter(({ place }) => way !== undefined && !(answersDirectly && place === "back-to-target"));
}

function grown(direction: Direction, from: Reading, to: Reading): readonly number[] {
  return to.way?.[direction].bytes.map((bytes, point) => bytes - (from.way?.[direction].bytes[point] ?? 0)) ?? [];
}

function grownPackets(direction: Direction, from: Reading, to: Reading): number {
  return (to.way?.[direction].packets ?? 0) - (from.way?.[direction].packets ?? 0);
}

/**
 * Some counters include other packets, such as those of scans. So bytes have entered a section if all points before it
 * have counted them, and have passed it if any point after it has.
 */
function through({ direction, after }: Section, from: Reading, to: Reading): { entered: number; passed: number } {
  const bytes = grown(direction, from, to);
  return { entered: Math.min(...bytes.slice(0, after + 1)), passed: Math.max(...bytes.slice(after + 1)) };
}

/** Bytes that one host has reported as passed in the last of the readings, before the other one has reported them as entered. */
function passedEarly(section: Section, readings: readonly Reading[]): number {
  const [from, to] = readings.slice(-2);
  if (from === undefined || to === undefined) return 0;
  const { entered, passed } = through(section, from, to);
  // If the first host always reports later, its late bytes of the reading before hide the difference. The totals show it.
  // An earlier loss lowers the second total for good. So the difference counts from its lowest value in these readings.
  const lead = ({ way }: Reading): number => {
    const [firstTotal = 0, , secondTotal = 0] = isWithinHost(section) ? [] : (way?.[section.direction].bytes ?? []);
    return secondTotal - firstTotal;
  };
  return Math.max(0, passed - entered, Math.min(passed, lead(to) - Math.min(0, ...readings.map(lead))));
}

/** @param earlyBytes see {@link passedEarly} */
function followLeak(
  leak: Leak | undefined,
  section: Section,
  earlyBytes: number,
  last: Reading,
  now: Reading,
): Leak | undefined {
  const { entered, passed } = through(section, last, now);
  const due = Math.max(0, entered - earlyBytes);
  if (passed > due * passingShare) return undefined;
  const isNew = due > 0;
  const lastMs = isNew ? now.atMs : leak?.lastMs;
  if (lastMs === undefined || now.atMs - lastMs > leakQuietMs) return undefined;
  const sinceMs = leak?.sinceMs ?? last.atMs;
  const packets = (leak?.packets ?? 0) + grownPackets(section.direction, last, now);
  // The packets of this reading don't count yet, because the other host may report them with the next one.
  const readings = leak?.readings ?? 0;
  const isEnough = readings >= 2 && packets >= within(leakedPackets, now.open) && now.atMs - sinceMs >= confirmMs.leak;
  return { sinceMs, lastMs, packets, readings: readings + Number(isNew), isProven: leak?.isProven || isEnough };
}

function within({ min, max }: { readonly min: number; readonly max: number }, value: number): number {
  return Math.min(max, Math.max(min, value));
}

function stalledMin({ atSwitch }: Reading): number {
  return within(stalledConnections, Math.floor(atSwitch / 2) + 1);
}

function isJammed(reading: Reading): boolean {
  const { stalled, working } = reading.progress;
  return stalled >= stalledMin(reading) && stalled > working;
}

/**
 * Dead clients add up slowly, and remain when the others end. So the connections must have stalled at once, and be more
 * than those that have just ended. Nothing is known about the time before the first reading.
 */
function beginsJam(readings: readonly Reading[], now: Reading): boolean {
  const { stalled, sampled, unserved } = now.progress;
  // A dead client does not keep a server from taking data.
  if (unserved >= stalledMin(now)) return isJammed(now);
  const recent = readings.slice(-onsetReadings).map(({ progress }) => progress.stalled);
  const rise = stalled - (readings.length < onsetReadings ? 0 : Math.min(...recent));
  const ended = Math.max(...readings.map(({ open }) => open)) - now.open;
  return isJammed(now) && rise >= stalledMin(now) && rise > ended * Math.min(1, sampled / Math.max(1, now.open));
}

/** After a repair, packets pass before all connections have recovered. So the place changes only while none has. */
function judgeJam(
  jam: Jam,
  verdict: StallPlace | undefined,
  leaks: StallState["leaks"],
  last: Reading,
  now: Reading,
): Pick<StallState, "jam" | "place"> {
  const place = isJammed(now) && now.atMs - jam.first.atMs >= confirmMs.jam ? locate(jam, leaks, last, now) : undefined;
  if (verdict === undefined) return { jam, ...(place !== undefined && { place }) };
  const isDoubted = place !== undefined && place !== verdict && now.progress.stalled >= jam.stalledMax;
  const doubts = isDoubted ? jam.doubts + 1 : 0;
  return { jam: { ...jam, doubts }, place: place !== undefined && doubts >= doubtsMax ? place : verdict };
}

/** Undefined while no packet has shown the place yet. */
function locate(jam: Jam, leaks: StallState["leaks"], last: Reading, now: Reading): StallPlace | undefined {
  const { stalled, unheard, unserved } = now.progress;
  // Data that nothing takes has reached the source, whatever the counters of the other sections suggest.
  const isUnserved = 2 * unserved > stalled;
  const candidates = sectionsOf(now).filter(
    ({ place }) => !isUnserved || place === "in-source" || place === "back-in-source",
  );
  const ageMs = now.atMs - jam.first.atMs;
  const lossy =
    candidates.find(({ place }) => explainsJam(leaks[place], jam, last)) ??
    candidates.find((section) => losesSome(section, jam, last, now));
  if (lossy !== undefined) return lossy.place;
  const undecided = candidates.filter(({ place }) => ageMs < confirmMs.leak || leaks[place]?.sinceMs === last.atMs);
  if (undecided.some((section) => mayLose(section, jam, now))) return undefined;
  if (isUnserved) return "behind-source";
  if (now.way === undefined) return "unlocated";
  const [arrive, leave] = directions.map((direction) => grownPackets(direction, jam.first, now) > 0);
  // Only the source's own count of the questions is from the same moment as that of its answers.
  const [, , askedBytes = 0] = grown("on", jam.first, now);
  if (!leave) return (arrive && askedBytes > 0) || ageMs >= retransmitsWithinMs ? "back-in-source" : undefined;
  // The holder may report a packet later than the source reports its answer.
  const isHeard = unheard < stalled * (1 - passingShare);
  if (isHeard && !arrive && grownPackets("back", jam.first, last) === 0) return undefined;
  // Sockets and counters disagree: the clients' next retransmissions are due, or the next sample is.
  if (isHeard !== arrive && ageMs < retransmitsWithinMs) return undefined;
  return isHeard && arrive ? "back-to-clients" : "from-clients";
}

/** A single reading before the jam may have the last packets that passed, if one host always reports later than the other. */
function explainsJam(leak: Leak | undefined, { first }: Jam, last: Reading): boolean {
  return leak !== undefined && leak.sinceMs < last.atMs && (leak.readings > 1 || leak.lastMs >= first.atMs);
}

/** It takes another reading to tell a loss from a late report. */
function mayLose(section: Section, { first }: Jam, now: Reading): boolean {
  const { entered, passed } = through(section, first, now);
  return entered - passed > entered * suspectShare;
}

/** Finds a loss while other packets pass, such as the small ones. */
function losesSome(section: Section, { first, untilFirst }: Jam, last: Reading, now: Reading): boolean {
  if (isWithinHost(section)) {
    const [entered = 0, passed = 0] = grown(section.direction, first, now).slice(section.after);
    return entered - passed >= suspectBytes * now.progress.stalled;
  }
  const { entered } = through(section, first, last);
  return entered - through(section, first, now).passed - passedEarly(section, untilFirst) > entered * suspectShare;
}
