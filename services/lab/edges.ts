/** How labs with different edges differ, apart from their hosts and services, which plan.ts lists. */
import type { OpenLab } from "./directory.ts";
import { foreignAdvice } from "./foreign/advice.ts";
import { providerEnvironment } from "./foreign/provider.ts";
import type { LabEdge, LabOptions } from "./options.ts";
import { pairAdvice } from "./pair/advice.ts";
import { untilHeldBy } from "./pair/holder.ts";
import { hostEnvironment } from "./pair/programs.ts";
import { type Host, type LabPlan, pairHosts } from "./plan.ts";

interface Edge {
  /** Options of `up` that would have no effect. */
  readonly unusedOptions: readonly (keyof LabOptions)[];
  /** Waits until clients reach a server. All services are ready by then. */
  untilHealthy(lab: OpenLab, timeoutMs: number, signal: AbortSignal): Promise<void>;
  /** Further variables for the commands that `exec` runs. */
  environment(lab: OpenLab, host: Host): NodeJS.ProcessEnv;
  /** What `up` suggests to try. */
  advice(plan: LabPlan): readonly string[];
}

const cluster: Edge = {
  unusedOptions: ["hosts"],
  // Imported here, because all other commands start twice as fast without gRPC.
  untilHealthy: async (...args) => await (await import("./healthy.ts")).untilHealthy(...args),
  environment: () => ({}),
  advice: () => [],
};

const foreign: Edge = { ...cluster, unusedOptions: ["gateways"], advice: foreignAdvice };

const pair: Edge = {
  unusedOptions: [
    "instances",
    "gateways",
    "trackers",
    "coordinators",
    "nats",
    "hosting",
    "clientMtu",
    "secure",
    "hosts",
  ],
  untilHealthy: (lab, timeoutMs, signal) => untilHeldBy(lab, pairHosts[0], timeoutMs, signal),
  environment: hostEnvironment,
  advice: pairAdvice,
};

export const edges: Readonly<Record<LabEdge, Edge>> = {
  gateways: cluster,
  lan: foreign,
  bgp: foreign,
  ovn: foreign,
  cloud: { ...foreign, environment: () => providerEnvironment },
  keepalived: pair,
  "keepalived-alone": pair,
};
