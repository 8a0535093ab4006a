/** Metrics that count events since the agent started. */
import { Counter, Gauge, type Registry } from "prom-client";

/** Registers a counter with the suffix `_total`, as Prometheus expects it. */
export function registerCounter(registry: Registry, name: string, help: string, read: () => number): void {
  new Counter({
    name: `baton_agent_${name}_total`,
    help,
    registers: [registry],
    collect() {
      this.reset();
      this.inc(read());
    },
  });
}

/** For a count of version 0.1.0. That had a gauge without the suffix, which stays for existing dashboards. */
export function registerCount(registry: Registry, name: string, help: string, read: () => number): void {
  registerCounter(registry, name, help, read);
  new Gauge({
    name: `baton_agent_${name}`,
    help: `${help} Use baton_agent_${name}_total instead.`,
    registers: [registry],
    collect() {
      this.set(read());
    },
  });
}
