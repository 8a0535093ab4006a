/** The metrics that floating addresses and the addresses of Kubernetes Services share. */
import { Counter, Gauge, type Registry } from "prom-client";

export type Sample = [labels: string[], value: number];
type Register = (name: string, help: string, labelNames: string[], read: () => Sample[]) => void;

/** Registers metrics whose values are read at each request. */
export function readMetrics(registry: Registry, prefix: string): Record<"gauge" | "counter", Register> {
  const register =
    (Kind: typeof Gauge | typeof Counter): Register =>
    (name, help, labelNames, read) => {
      const collect = (): void => {
        metric.reset();
        for (const [labels, value] of read())
          if (metric instanceof Gauge) metric.labels(...labels).set(value);
          else metric.labels(...labels).inc(value);
      };
      const metric: Gauge | Counter = new Kind({
        name: `${prefix}_${name}`,
        help,
        labelNames,
        registers: [registry],
        collect,
      });
    };
  return { gauge: register(Gauge), counter: register(Counter) };
}

export function peerMetrics(registry: Registry, read: Record<"up" | "handed" | "letGo", () => Sample[]>): void {
  const { gauge, counter } = readMetrics(registry, "baton_floating");
  gauge("peer_up", "1 if the peer returns test packets for the address", ["address", "peer"], read.up);
  counter("handed_packets_total", "Packets that this host has handed to its peers", [], read.handed);
  counter(
    "let_go_total",
    "Connections and UDP flows that this host has given up because they made no progress",
    ["address", "cause"],
    read.letGo,
  );
}
