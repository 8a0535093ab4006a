/**
 * Spreads the members' loads without delaying membership messages.
 *
 * A load is a level with hysteresis that changes at most as often as {@link changeDelayMs} allows. Each ping and ack carries a fixed
 * number of reports: first new ones, beginning with those that were sent least, then the known loads of random members.
 * The cost is therefore the same in every cluster, and a lost report is replaced sooner or later.
 */
import { loadLevels } from "./member.ts";
import { type LoadReport, loadsPerMessageMax, type PacketMessage } from "./message.ts";
import { RetransmitQueue } from "./retransmit-queue.ts";
import { type Roster, self } from "./roster.ts";
import { reportBytes } from "./size.ts";

/** Highest version of a report. No member runs long enough to reach it. */
const loadVersionMax = 0xffff_ffff;

/** How far a load must exceed the border of its level, in levels, before the level changes. */
const hysteresis = 0.25;

const largeChangesPerInterval = 6;

/** Maximum number of new reports that wait to be sent. Beyond it, those that were sent most are dropped. */
const loadNewsMax = 256;

/** Number of random members that are tried for each missing report. */
const triesPerWanted = 2;

export class LoadLane {
  readonly #roster: Roster;
  readonly #news = new RetransmitQueue<LoadReport>(loadNewsMax);
  #wanted = 0;
  #hasPublished = false;
  #publishedMs = Number.NEGATIVE_INFINITY;

  constructor(roster: Roster) {
    this.#roster = roster;
  }

  /** When a delayed change of this member's load may be published. */
  get nextMs(): number {
    if (!this.#hasPublished) return Number.POSITIVE_INFINITY;
    const { table, config } = this.#roster;
    return this.#publishedMs + changeDelayMs(table.load(self), this.#wanted, config.loadIntervalMs);
  }

  /** `load`: 0 to 1. */
  set(load: number, nowMs: number): void {
    this.#wanted = levelOf(load, this.#hasPublished ? this.#roster.table.load(self) : undefined);
    if (this.#hasPublished) this.tick(nowMs);
    else this.#change(nowMs);
  }

  tick(nowMs: number): void {
    if (nowMs >= this.nextMs) this.#change(nowMs);
  }

  receive(report: LoadReport): void {
    const { table, effects } = this.#roster;
    const slot = table.find(report.name);
    if (slot === self) this.#supersede(report);
    if (slot <= self) return;
    const before = table.loadReport(slot)?.level;
    if (!table.setLoad(slot, report.incarnation, report.version, report.level)) return;
    this.#news.put(report.name, report, reportBytes(report));
    if (before !== report.level && table.isLive(slot))
      effects.push({ kind: "event", event: { kind: "load", member: table.member(slot) } });
  }

  /** Handles a newer report of this member, which dates from before a restart: publishes one that replaces it. */
  #supersede(report: LoadReport): void {
    const { table } = this.#roster;
    const level = this.#hasPublished ? table.load(self) : report.level;
    if (table.setLoad(self, report.incarnation, report.version, level) && this.#hasPublished) this.#publish(level);
  }

  #change(nowMs: number): void {
    this.#publishedMs = nowMs;
    this.#hasPublished = true;
    this.#publish(this.#wanted);
  }

  #publish(level: number): void {
    const { table } = this.#roster;
    const { name } = this.#roster.self;
    const held = table.loadReport(self);
    const incarnation = Math.max(table.incarnation(self), held?.incarnation ?? 0);
    const version = Math.min((held?.version ?? 0) + 1, loadVersionMax);
    const report = { name, incarnation, version, level };
    table.setLoad(self, report.incarnation, report.version, report.level);
    this.#news.put(report.name, report, reportBytes(report));
  }

  /** Returns the message for a packet with this much space. Undefined if reports are disabled or no load is known. */
  message(bytesMax: number): PacketMessage | undefined {
    const count = Math.min(this.#roster.config.loadsPerPacket, loadsPerMessageMax);
    if (count === 0) return undefined;
    const reports: LoadReport[] = [];
    let bytes = this.#news.take(bytesMax, count, this.#roster.transmitLimit, reports);
    const { live } = this.#roster.table;
    for (let tries = triesPerWanted * (count - reports.length); tries > 0 && reports.length < count; tries--) {
      const slot = live[Math.floor(this.#roster.random() * live.length)];
      const report = slot === undefined ? undefined : this.#roster.table.loadReport(slot);
      if (report === undefined || reports.some(({ name }) => name === report.name)) continue;
      bytes += reportBytes(report);
      if (bytes > bytesMax) break;
      reports.push(report);
    }
    return reports.length === 0 ? undefined : { kind: "loads", reports };
  }
}

/**
 * The least time between the report of one level and that of the next. A change by several levels waits less. Otherwise, when
 * the load of all hosts rises, the one that reports first would look overloaded until the others may report again.
 */
export function changeDelayMs(from: number, to: number, loadIntervalMs: number): number {
  if (from === to) return Number.POSITIVE_INFINITY;
  return Math.abs(to - from) > 1 ? loadIntervalMs / largeChangesPerInterval : loadIntervalMs;
}

/** `current` is the present level. It is kept while the load is close to it. */
export function levelOf(load: number, current: number | undefined): number {
  const scaled = Math.min(1, Math.max(0, load)) * loadLevels;
  if (current !== undefined && scaled > current - hysteresis && scaled < current + 1 + hysteresis) return current;
  return Math.min(loadLevels - 1, Math.floor(scaled));
}
