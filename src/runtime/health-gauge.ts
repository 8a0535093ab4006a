/** The gauge with the verdict of `baton status`. A service judges only when its metrics are requested, so the gauge costs nothing otherwise. */
import { Gauge, type Registry } from "prom-client";
import type { Health } from "../core/status/judge.ts";
import type { Clock } from "./clock.ts";
import type { Logger } from "./log.ts";

export interface HealthSource {
  /** Undefined while another service gives the verdict. A verdict is reused only while this value stays the same. */
  role(): string | undefined;
  judge(): Promise<Health>;
  /** For how long a verdict is reused. */
  readonly reuseMs: number;
  readonly clock: Clock;
  readonly log: Pick<Logger, "warn">;
}

const values: Readonly<Record<Health, number>> = { healthy: 0, degraded: 1, failing: 2 };
/** A judgement takes seconds if servers don't answer. The other metrics must not miss the scraper's time limit. */
const answerWaitMs = 1_000;

/** Without a source the gauge has no value. */
export function healthGauge(registry: Registry, source: HealthSource | undefined): void {
  const read = source && verdictReader(source);
  new Gauge({
    name: "baton_health",
    help: "The verdict of baton status: 0 healthy, 1 degraded, 2 failing",
    registers: [registry],
    async collect() {
      const health = await read?.();
      if (health === undefined) this.remove();
      else this.set(values[health]);
    },
  });
}

/** One judgement runs at a time. Until it ends, the reader returns the earlier verdict. */
function verdictReader(source: HealthSource): () => Promise<Health | undefined> {
  const { clock, log, reuseMs } = source;
  let last: { readonly role: string; readonly atMs: number; readonly health: Health } | undefined;
  let isJudging = false;
  const judge = async (role: string): Promise<void> => {
    const atMs = clock.monotonicMs();
    isJudging = true;
    try {
      last = { role, atMs, health: await source.judge() };
    } catch (error) {
      log.warn({ error }, "could not judge the health for the metrics");
      last = { role, atMs, health: "failing" };
    } finally {
      isJudging = false;
    }
  };
  return async () => {
    const role = source.role();
    if (role === undefined) {
      last = undefined;
      return undefined;
    }
    if (!isJudging && (last?.role !== role || clock.monotonicMs() - last.atMs >= reuseMs)) {
      const late = Promise.withResolvers<void>();
      using _timer = clock.after(answerWaitMs, late.resolve);
      await Promise.race([judge(role), late.promise]);
    }
    return last?.role === role ? last.health : undefined;
  };
}
