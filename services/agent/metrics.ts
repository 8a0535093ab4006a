import { Gauge, type Registry } from "prom-client";
import type { Agent } from "../../src/agent/agent.ts";
import { registerCount, registerCounter } from "../../src/agent/counts.ts";
import type { FlowObserver } from "../../src/agent/flows/flow-observer.ts";
import type { Tracking } from "../../src/agent/flows/tracking.ts";
import type { UnknownPackets } from "../../src/agent/follow/unknown-packets.ts";
import type { Pace } from "../../src/agent/pace.ts";
import { conntrackUsage } from "../../src/host/kernel/conntrack/conntrack.ts";

export interface AgentMetricsParts {
  readonly agent: Agent;
  readonly observer: FlowObserver;
  readonly unknownPackets: UnknownPackets;
  readonly tracking: Tracking;
  readonly pace: Pace;
  readonly connected: () => boolean;
}

export function agentMetrics(registry: Registry, parts: AgentMetricsParts): void {
  const gauge = (name: string, help: string, read: () => number): void => {
    new Gauge({
      name: `baton_agent_${name}`,
      help,
      registers: [registry],
      collect() {
        this.set(read());
      },
    });
  };
  const count = (name: string, help: string, read: () => number): void => registerCount(registry, name, help, read);
  gauge("coordinator_connected", "1 while the agent has a stream to a coordinator.", () => (parts.connected() ? 1 : 0));
  gauge("state_generation", "Generation of the state in the kernel.", () =>
    Number(parts.agent.fence?.generation ?? 0n),
  );
  gauge("state_term", "Term of the coordinator that sent the state.", () => Number(parts.agent.fence?.term ?? 0n));
  count(
    "rules_rewritten",
    "Times that the agent restored rules that another program had removed.",
    () => parts.agent.rewritten,
  );
  gauge("links", "Channels to other instances.", () => parts.agent.state?.links.length ?? 0);
  gauge("flows", "Live flows that this instance owns.", () => parts.observer.size);
  count(
    "lookups_dropped",
    "Unknown packets that were not looked up, because too many were waiting.",
    () => parts.unknownPackets.dropped,
  );
  gauge(
    "event_loop_delay_max_seconds",
    "Longest delay of the event loop since the last scrape.",
    () => parts.pace.takeDelayMs() / 1_000,
  );
  gauge("tracking", "1 while the agent publishes flow events.", () => Number(parts.tracking.isOn));
  registerCounter(
    registry,
    "tracking_pauses",
    "Times that the agent paused tracking because the connection table was nearly full.",
    () => parts.tracking.pauses,
  );
  gauge("conntrack_entries", "Entries in the connection table.", () => conntrackUsage()?.count ?? 0);
  gauge(
    "conntrack_entries_max",
    "Largest possible number of entries in the connection table.",
    () => conntrackUsage()?.max ?? 0,
  );
}
