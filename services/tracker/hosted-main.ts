/**
 * Entry point of a tracker that an agent runs as a child process. It waits for its setup from the agent, serves, and
 * reports its state.
 *
 * When the channel to the agent closes, for whatever reason, the tracker stops as if it had received SIGTERM.
 */
import "../../src/runtime/standard-library.ts";
import { once } from "node:events";
import { LoadMeter, loadOf } from "../../src/cluster/membership/load.ts";
import { runService } from "../../src/runtime/lifetime.ts";
import { createLog } from "../../src/runtime/log.ts";
import { isAbort, sleep } from "../../src/runtime/retry.ts";
import { type HostedReport, reportMs } from "../../src/tracker/hosted-protocol.ts";
import type { TrackerSetup } from "../../src/tracker/setup.ts";
import { type RunningTracker, serveTracker } from "./service.ts";

/** The agent itself reports the load of the host. */
const loadSources = ["loop", "delay"] as const;

// Uses SIGTERM, so that the usual time limit of a shutdown applies.
process.once("disconnect", () => process.kill(process.pid, "SIGTERM"));

// A service manager may send SIGUSR2 to all processes of the agent's service. Only the agent handles it.
process.on("SIGUSR2", () => undefined);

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
  try {
    for (;;) {
      await sleep(reportMs, signal);
      const epoch = running.epoch();
      const sample = meter.sample();
      const message: HostedReport = {
        shards: [...running.shards()],
        ...(epoch !== undefined && { epoch }),
        load: loadOf(sample, loadSources),
        ...(setup.reportsProcessors && { processors: sample.processors.own }),
        notReady: [...running.reasonsNotReady()],
      };
      if (process.connected) process.send?.(message);
    }
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  }
}
