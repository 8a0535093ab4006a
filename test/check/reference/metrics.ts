/** The blocks of docs/reference/metrics.md: what the services register, and the alerts of the package. */

import { readFileSync } from "node:fs";
import { Registry } from "prom-client";
import { parse } from "yaml";
import { floatingMetrics } from "../../../services/agent/floating-metrics.ts";
import { hostingMetrics } from "../../../services/agent/hosting-metrics.ts";
import { kubernetesMetrics } from "../../../services/agent/kubernetes-metrics.ts";
import { type AgentMetricsParts, agentMetrics } from "../../../services/agent/metrics.ts";
import { coordinatorMetrics } from "../../../services/coordinator/metrics.ts";
import { gatewayMetrics, type MetricSources } from "../../../services/gateway/metrics.ts";
import { trackerMetrics } from "../../../services/tracker/metrics.ts";
import type { Agent } from "../../../src/agent/agent.ts";
import { type FlowEvents, flowEventMetrics } from "../../../src/agent/flows/flow-events.ts";
import type { Hosting } from "../../../src/agent/hosting/hosting.ts";
import { gossipField } from "../../../src/cluster/membership/config.ts";
import { ClusterMembership } from "../../../src/cluster/membership/membership.ts";
import type { FloatingAgent } from "../../../src/floating/floating-agent.ts";
import { gatewayCounters } from "../../../src/host/dataplane/gateway/gateway-ruleset.ts";
import type { NodeAgent } from "../../../src/kubernetes/node-agent.ts";
import { healthGauge } from "../../../src/runtime/health-gauge.ts";
import { createLog } from "../../../src/runtime/log.ts";
import { type Blocks, code, header, row, sentence } from "../generated-blocks.ts";

interface Metric {
  readonly name: string;
  readonly help: string;
  readonly type: string;
  readonly labelNames?: readonly string[];
}

interface Alert {
  readonly alert: string;
  readonly for?: string;
  readonly labels: { readonly severity: string };
  readonly annotations: { readonly summary: string; readonly description: string };
}

/** A source of metrics that is never read, because the page has no values. */
const unread = {} as unknown;

export async function metricBlocks(): Promise<Blocks> {
  await using membership = await ClusterMembership.open({
    name: "member",
    roles: ["tracker"],
    services: {},
    section: gossipField.parse({}),
    log: createLog({ service: "test", name: "test", level: "error" }),
  });
  const registries = {
    agent: new Registry(),
    "hosting agent": new Registry(),
    "floating agent": floatingMetrics(unread as FloatingAgent),
    "Kubernetes agent": kubernetesMetrics(unread as NodeAgent),
    gateway: gatewayMetrics(unread as MetricSources),
    tracker: trackerMetrics({ shards: () => [], epoch: () => undefined }).registry,
    coordinator: coordinatorMetrics({ leader: () => undefined, epoch: () => undefined }).registry,
    gossip: new Registry(),
  };
  agentMetrics(registries.agent, { agent: unread as Agent } as AgentMetricsParts);
  flowEventMetrics(registries.agent, unread as FlowEvents);
  hostingMetrics(registries["hosting agent"], { registerGossip: (_registry: Registry): void => undefined } as Hosting);
  healthGauge(registries.coordinator, undefined);
  membership.register(registries.gossip);
  const tables = Object.entries(registries).map(([name, registry]) => [name, () => metricTable(registry)]);
  return { ...Object.fromEntries(tables), alerts: alertTable, fates: fateTable };
}

function metricTable(registry: Registry): readonly string[] {
  const rows = (registry.getMetricsAsArray() as unknown as readonly Metric[]).map(
    ({ name, help, type, labelNames = [] }) => {
      const labels = labelNames.filter((label) => label !== "le");
      return row([
        code(labels.length === 0 ? name : `${name}{${labels.join(", ")}}`),
        type,
        sentence(help).replaceAll(/baton_\w+/g, code),
      ]);
    },
  );
  return [...header("metric", "type", "meaning"), ...rows];
}

function fateTable(): readonly string[] {
  return [
    ...header("`fate`", "meaning"),
    ...Object.entries(gatewayCounters).map(([fate, what]) => row([code(fate), sentence(what)])),
  ];
}

function alertTable(): readonly string[] {
  const file = new URL("../../../packaging/monitoring/alerts.yaml", import.meta.url);
  const { groups } = parse(readFileSync(file, "utf8")) as {
    readonly groups: readonly { readonly rules: readonly Alert[] }[];
  };
  const rows = groups
    .flatMap(({ rules }) => rules)
    .map(({ alert, for: lasting, labels, annotations: { summary, description } }) => {
      const message = `${sentence(summary)} ${description}`.replaceAll(/\{\{ \$(?:labels\.)?(\w+) \}\}/g, "*$1*");
      return row([code(alert), labels.severity, lasting === undefined ? "at once" : `after ${lasting}`, message]);
    });
  return [...header("alert", "severity", "fires", "message"), ...rows];
}
