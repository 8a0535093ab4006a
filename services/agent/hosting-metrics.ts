/**
 * Metrics of an agent that hosts a tracker. The tracker serves its own metrics on its admin endpoint, if it has one.
 */
import { Gauge, type Registry } from "prom-client";
import { registerCount } from "../../src/agent/counts.ts";
import type { Hosting } from "../../src/agent/hosting/hosting.ts";

export function hostingMetrics(registry: Registry, hosting: Hosting): void {
  const gauge = (name: string, help: string, read: () => number): void => {
    new Gauge({
      name: `baton_agent_hosting_${name}`,
      help,
      registers: [registry],
      collect() {
        this.set(read());
      },
    });
  };
  const { tracker } = hosting;
  gauge("tracker_running", "1 while the hosted tracker runs and answers.", () => (tracker.report ? 1 : 0));
  gauge("tracker_needed", "1 while an epoch names the hosted tracker, or it has copies to hand over.", () =>
    Number(tracker.isNeeded),
  );
  registerCount(
    registry,
    "hosting_tracker_deaths",
    "Times that the hosted tracker has died since the agent started.",
    () => tracker.restarts.total,
  );
  gauge("shards", "Shards that have a copy on this host or will get one.", () => hosting.report().shards.length);
  gauge("draining", "1 while this host hands over its shards.", () =>
    Number(hosting.report().readiness === "draining"),
  );
  gauge("epoch", "Number of the newest known epoch; 0 if none is known.", () =>
    Number(hosting.epochs.current?.epoch ?? 0n),
  );
  hosting.registerGossip(registry);
}
