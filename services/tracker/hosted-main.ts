/**
 * Entry point of a tracker that an agent runs as a child process. It waits for its setup from the agent, serves, and
 * reports its state.
 *
 * When the channel to the agent closes, for whatever reason, the tracker stops as if it had received SIGTERM.
 */
import { once } from "node:events";
import { isDeepStrictEqual } from "node:util";
import { lanConfig } from "../../src/cluster/gossip/config.ts";
import { LoadMeter, loadOf, samplePeriodMs, warmUpMs } from "../../src/cluster/membership/load.ts";
import { nextPulseMs, systemClock } from "../../src/runtime/clock.ts";
import { saveCompiledCode } from "../../src/runtime/compile-cache.ts";
import { runService } from "../../src/runtime/lifetime.ts";
import { createLog } from "../../src/runtime/log.ts";
import { nextPulse } from "../../src/runtime/pulse.ts";
import { isAbort } from "../../src/runtime/retry.ts";
import type { HostedReport } from "../../src/tracker/hosted-protocol.ts";
import type { TrackerSetup } from "../../src/tracker/setup.ts";
import { type RunningTracker, serveTracker } from "./service.ts";

/** The agent itself reports the load of the host. */
const loadSources = ["loop", "delay"] as const;
const lookMs = 1_000;

// Uses SIGTERM, so that the usual time limit of a shutdown applies.
process.once("disconnect", () => process.kill(process.pid, "SIGTERM"));

// A service manager may send SIGUSR2 to all processes of the agent's service. Only the agent handles it.
process.on("SIGUSR2", () => undefined);

saveCompiledCode();
runService("tracker", async (signal) => {
  const [setup] = (await once(process, "message", { signal })) as [TrackerSetup];
  const log = createLog({ service: "tracker", name: setup.name, level: setup.log.level });
  let reporting: Promise<void> | undefined;
  const onServing = (running: RunningTracker): void => {
    reporting = report(setup, running, signal);
  };
  await serveTracker({ setup, onServing, log }, signal);
  await reporting;
});

async function report(setup: TrackerSetup, running: RunningTracker, signal: AbortSignal): Promise<void> {
  using meter = new LoadMeter();
  let reported: Omit<HostedReport, "load"> | undefined;
  let sampleDueMs = 0;
  const warmAtMs = systemClock.monotonicMs() + warmUpMs(lanConfig);
  try {
    for (;;) {
      const pulseMs = nextPulseMs(lookMs);
      await nextPulse(systemClock, lookMs, signal);
      const epoch = running.epoch();
      const state = {
        shards: [...running.shards()],
        ...(epoch !== undefined && { epoch }),
        notReady: [...running.reasonsNotReady()],
      };
      if (pulseMs < sampleDueMs && isDeepStrictEqual(state, reported)) continue;
      const sample = meter.sample();
      // Until then, only the measurements of the agent count.
      const load = systemClock.monotonicMs() < warmAtMs ? 0 : loadOf(sample, loadSources);
      reported = state;
      sampleDueMs = pulseMs + samplePeriodMs(load);
      const message: HostedReport = {
        ...state,
        load,
        ...(setup.reportsProcessors && { processors: sample.processors.own }),
      };
      if (process.connected) process.send?.(message);
    }
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  }
}
