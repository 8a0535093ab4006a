/** Says what the cluster lacks while a drained instance is switched off. Pure. */
import type { Facts } from "./facts.ts";
import type { Layout } from "./layout.ts";
import { singleFailuresOf } from "./single-failures.ts";

/** Sentences; none if the cluster has a leader without that host. */
export function outageOf(instance: string, facts: Facts, layout: Layout): readonly string[] {
  if (!singleFailuresOf(facts, layout).some(({ instances }) => instances?.includes(instance))) return [];
  const isOnly = new Set(layout.coordinators.map(({ host }) => host)).size === 1;
  return [
    `${instance} is ${isOnly ? "the only control host" : "a control host that the others can't replace now"}. While it is off, clients are still served.`,
    "But commands and connection events stop, and only addresses on a LAN can fail over.",
  ];
}
