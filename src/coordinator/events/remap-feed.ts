/**
 * Publishes changes of remaps to the callers of WatchRemap and to the streams BATON_REMAPS and BATON_AUDIT.
 *
 * Watchers never delay a remap. A slow caller gets the newest state and misses those in between. The streams get every
 * change of phase, but within a phase only the newest state. Changes of figures alone go to the stream less often the longer
 * a step lasts, so that one long drain does not displace the history.
 *
 * Every phase and every action is published at least once. The first message of a step, and an action that was stored
 * with a record, have the same id whichever leader publishes them.
 */

import type { Outbox } from "../../cluster/bus/outbox.ts";
import type { Remap } from "../../core/api/remap.ts";
import { remapToText } from "../../core/api/remap-json.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { StoredAudit } from "../dependencies.ts";

export const remapStreamName = "BATON_REMAPS";
export const auditStreamName = "BATON_AUDIT";

export const remapSubject = (id: string): string => `baton.remaps.${id}`;

/** The pause between messages that differ only in figures is this share of the step's age, up to a maximum. */
const figuresPause = { fromAgeMs: 10_000, share: 0.1, maxMs: 300_000 } as const;

interface Published {
  readonly text: string;
  readonly step: number;
  readonly stepBeganMs: number;
  /** Time until which a change of figures waits. */
  readonly pausedUntilMs: number;
  /** Publishes a change that waits. */
  readonly timer?: Disposable;
}

/** The groups of flows and the estimate count as figures. */
const withoutFigures = (text: string): string =>
  text.replace(/,"busy":\{.*?\]\}|,"estimate":\{.*?\}/g, "").replace(/[\d.]+/g, "");

export class RemapFeed {
  readonly #outbox: Pick<Outbox, "push">;
  readonly #process: string;
  readonly #clock: Clock;
  readonly #watchers = new Map<string, Set<(remap: Remap) => void>>();
  readonly #last = new Map<string, Published>();
  #sequence = 0;

  /**
   * `process`: random id of this process. With a number, it forms the id of a message that only this process publishes.
   */
  constructor(outbox: Pick<Outbox, "push">, process: string, clock: Clock) {
    this.#outbox = outbox;
    this.#process = process;
    this.#clock = clock;
  }

  /** `step`: step of the stored record behind the change. */
  changed(remap: Remap, step: number): void {
    const text = remapToText(remap);
    const last = this.#last.get(remap.id);
    if (last?.text === text) return;
    last?.timer?.[Symbol.dispose]();
    const waitMs = (last?.pausedUntilMs ?? 0) - this.#clock.monotonicMs();
    if (last?.step === step && waitMs > 0 && withoutFigures(last.text) === withoutFigures(text)) {
      const timer = this.#clock.after(waitMs, () => this.#publish(remap, text, step));
      this.#last.set(remap.id, { ...last, text, timer });
    } else this.#publish(remap, text, step);
    for (const watcher of this.#watchers.get(remap.id) ?? []) watcher(remap);
  }

  /** Drops the changes that wait, because the next leader publishes newer ones. */
  endTerm(): void {
    for (const [id, { timer }] of this.#last) {
      timer?.[Symbol.dispose]();
      if (timer !== undefined) this.#last.delete(id);
    }
  }

  #publish(remap: Remap, text: string, step: number): void {
    const last = this.#last.get(remap.id);
    const nowMs = this.#clock.monotonicMs();
    const stable = last?.step !== step;
    const stepBeganMs = last === undefined || stable ? nowMs : last.stepBeganMs;
    const ageMs = nowMs - stepBeganMs;
    const pauseMs = ageMs < figuresPause.fromAgeMs ? 0 : Math.min(ageMs * figuresPause.share, figuresPause.maxMs);
    if (remap.phase === "completed" || remap.phase === "aborted") this.#last.delete(remap.id);
    else this.#last.set(remap.id, { text, step, stepBeganMs, pausedUntilMs: nowMs + pauseMs });
    const id = stable ? `${remap.id}.${step}` : this.#ownId();
    this.#outbox.push({ subject: remapSubject(remap.id), text, id, stable, replaces: `${remap.id} ${remap.phase}` });
  }

  audit({ action, entry, atMs, key }: StoredAudit): void {
    const body = { action, at: new Date(atMs).toISOString(), ...entry, ...(key !== undefined && { record: key }) };
    const id = key === undefined ? this.#ownId() : `audit ${key}`;
    this.#outbox.push({ subject: `baton.audit.${action}`, text: JSON.stringify(body), id, stable: key !== undefined });
  }

  /** Calls the watcher at every change of the remap, until disposed. */
  watch(id: string, watcher: (remap: Remap) => void): Disposable {
    const watchers = this.#watchers.get(id) ?? new Set();
    this.#watchers.set(id, watchers.add(watcher));
    return {
      [Symbol.dispose]: () => {
        watchers.delete(watcher);
        if (watchers.size === 0) this.#watchers.delete(id);
      },
    };
  }

  #ownId(): string {
    return `${this.#process}.${++this.#sequence}`;
  }
}
