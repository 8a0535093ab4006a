/** docs/reference/metrics.md lists what the services register, with type and labels. */
import { Registry } from "prom-client";
import { describe, expect, it } from "vitest";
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
import { createLog } from "../../../src/runtime/log.ts";
import { documentedMetrics, type MeasuredService, measuredServices } from "../../support/metrics-page.ts";
import { codeIn, pageAt, rowsBelow } from "./pages.ts";

/** A source of metrics that is never read, because these tests request no values. */
const unread = {} as unknown;

const agentRegistry = (): Registry => {
  const registry = new Registry();
  flowEventMetrics(registry, unread as FlowEvents);
  agentMetrics(registry, { agent: unread as Agent } as AgentMetricsParts);
  return registry;
};

const registries: Readonly<Record<MeasuredService, (membership: ClusterMembership) => Registry>> = {
  agent: agentRegistry,
  "hosting agent": (membership) => {
    const registry = agentRegistry();
    const registerGossip = (into: Registry): void => membership.register(into);
    hostingMetrics(registry, { registerGossip } as Hosting);
    return registry;
  },
  "floating agent": () => floatingMetrics(unread as FloatingAgent),
  "Kubernetes agent": () => kubernetesMetrics(unread as NodeAgent),
  gateway: () => gatewayMetrics(unread as MetricSources),
  tracker: (membership) => {
    const { registry } = trackerMetrics({ shards: () => [], epoch: () => undefined });
    membership.register(registry);
    return registry;
  },
  coordinator: (membership) => {
    const { registry } = coordinatorMetrics({ leader: () => undefined, epoch: () => undefined });
    membership.register(registry);
    return registry;
  },
};

describe("docs/reference/metrics.md", () => {
  it.each(measuredServices)("lists what the %s registers, and nothing else", async (service) => {
    await using membership = await ClusterMembership.open({
      name: "member",
      roles: ["tracker"],
      services: {},
      section: gossipField.parse({}),
      log: createLog({ service: "test", name: "test", level: "error" }),
    });
    const registered = registries[service](membership)
      .getMetricsAsArray()
      .map((metric) => {
        const {
          name,
          type,
          labelNames = [],
        } = metric as unknown as {
          readonly name: string;
          readonly type: string;
          readonly labelNames?: readonly string[];
        };
        return { name, type, labels: labelNames.filter((label) => label !== "le") };
      });
    const byName = (a: { readonly name: string }, b: { readonly name: string }): number => (a.name < b.name ? -1 : 1);
    expect(documentedMetrics(service).toSorted(byName)).toEqual(registered.toSorted(byName));
  });

  it("explains every fate of a gateway's packets", () => {
    const fates = rowsBelow(pageAt("docs/reference/metrics.md"), "Fates of packets").map(([fate]) => codeIn(fate));
    expect(fates).toEqual(Object.keys(gatewayCounters));
  });
});
