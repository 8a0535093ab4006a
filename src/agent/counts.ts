/** Metrics that count events since the agent started. */
import { Counter, Gauge, type Registry } from "prom-client";

/**
 * Registers a counter with the suffix `_total`, as Prometheus expects it. Version 0.1.0 had a gauge without the suffix,
 * which stays for existing dashboards.
 */
export function registerCount(registry: Registry, name: string, help: string, read: () => number): void {
  const registers = [registry];
  new Counter({
    name: `baton_agent_${name}_total`,
    help,
    registers,
    collect() {
      this.reset();
      this.inc(read());
    },
  });
  new Gauge({
    name: `baton_agent_${name}`,
    help: `${help} Use baton_agent_${name}_total instead.`,
    registers,
    collect() {
      this.set(read());
    },
  });
}
