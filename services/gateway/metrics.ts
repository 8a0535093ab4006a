/** The gateway's metrics: the kernel's packet counters, and the status of the control plane. */
import { Counter, Gauge, Registry } from "prom-client";
import type { NodeStatus } from "../../src/core/node/status.ts";
import type { FastPath } from "../../src/gateway/fast-path.ts";
import { type GatewayCounter, gatewayCounters } from "../../src/host/dataplane/gateway/gateway-ruleset.ts";

export interface MetricSources {
  /** Packets since the table was created. */
  counters(): Readonly<Partial<Record<GatewayCounter, number>>>;
  readonly fastPath: Pick<FastPath, "packets" | "obstacles">;
  status(): NodeStatus;
  connected(): boolean;
  rewritten(): number;
}

const names = Object.keys(gatewayCounters) as GatewayCounter[];

/** All values are read on each scrape. The packet counters restart at zero when the kernel's table is created again. */
export function gatewayMetrics(sources: MetricSources): Registry {
  const registry = new Registry();
  const registers = [registry];
  new Counter({
    name: "baton_gateway_packets_total",
    help: "Packets, by what the gateway did with them.",
    labelNames: ["fate"],
    registers,
    collect() {
      this.reset();
      const counts = sources.counters();
      for (const fate of names) this.inc({ fate }, counts[fate] ?? 0);
    },
  });
  addFastPathMetrics(registry, sources);
  const gauge = (name: string, help: string, read: () => number): void => {
    new Gauge({
      name,
      help,
      registers,
      collect() {
        this.set(read());
      },
    });
  };
  gauge("baton_gateway_generation", "Generation of the state in the kernel; 0: none.", () =>
    Number(sources.status().applied?.generation ?? 0n),
  );
  gauge(
    "baton_gateway_faults",
    "Number of current faults, such as refused states.",
    () => sources.status().faults.length,
  );
  gauge("baton_gateway_stream_up", "1 while the gateway is connected to a coordinator.", () =>
    sources.connected() ? 1 : 0,
  );
  gauge(
    "baton_gateway_rules_rewritten",
    "Times that the gateway restored rules that another program had removed.",
    () => sources.rewritten(),
  );
  return registry;
}

function addFastPathMetrics(registry: Registry, sources: MetricSources): void {
  new Counter({
    name: "baton_gateway_fast_path_packets_total",
    help: "Packets that took the fast path: in, towards the fabric; out, towards the public side.",
    labelNames: ["direction"],
    registers: [registry],
    collect() {
      this.reset();
      for (const [direction, count] of Object.entries(sources.fastPath.packets())) this.inc({ direction }, count);
    },
  });
  new Gauge({
    name: "baton_gateway_fast_path",
    help: "1 if packets of the family take the fast path. Else 0, and the label obstacle says why.",
    labelNames: ["family", "obstacle"],
    registers: [registry],
    collect() {
      this.reset();
      for (const [family, obstacle] of sources.fastPath.obstacles)
        this.set({ family: `ipv${family}`, obstacle: obstacle?.kind ?? "none" }, obstacle === undefined ? 1 : 0);
    },
  });
}
