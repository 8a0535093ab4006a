/** Counts flows by their port, their client's network and their age. */
import { familyOf, networkOf } from "./address.ts";
import type { Flow } from "./flow.ts";

interface Group {
  readonly name: string;
  readonly flows: number;
}

const portsMax = 64;
export const networksMax = 8;
export const networkBits = { 4: 24, 6: 48 } as const;
const ageGroups = [
  { name: "under 1m", belowMs: 60_000 },
  { name: "1m to 10m", belowMs: 600_000 },
  { name: "10m to 1h", belowMs: 3_600_000 },
  { name: "1h to 1d", belowMs: 86_400_000 },
  { name: "over 1d", belowMs: Number.POSITIVE_INFINITY },
] as const;

export class FlowSummary {
  readonly #nowMs: number;
  readonly #ports = new Map<string, number>();
  readonly #networks = new Map<string, number>();
  readonly #ages = new Map<string, number>(ageGroups.map(({ name }) => [name, 0]));

  /** `nowMs`: milliseconds since the Unix epoch. */
  constructor(nowMs: number) {
    this.#nowMs = nowMs;
  }

  add({ key: { protocol, port, peer }, openedAtMs }: Pick<Flow, "key" | "openedAtMs">): void {
    const bits = networkBits[familyOf(peer)];
    count(this.#ports, `${protocol}/${port}`);
    count(this.#networks, `${networkOf(peer, bits)}/${bits}`);
    count(this.#ages, (ageGroups.find(({ belowMs }) => this.#nowMs - openedAtMs < belowMs) ?? ageGroups[0]).name);
  }

  /** The largest groups of ports and networks, the largest first, and all ages in the order of time. */
  groups(): Readonly<Record<"ports" | "networks" | "ages", readonly Group[]>> {
    return {
      ports: largest(this.#ports, portsMax),
      networks: largest(this.#networks, networksMax),
      ages: groupsOf(this.#ages).filter(({ flows }) => flows > 0),
    };
  }
}

function count(counts: Map<string, number>, name: string): void {
  counts.set(name, (counts.get(name) ?? 0) + 1);
}

function groupsOf(counts: ReadonlyMap<string, number>): Group[] {
  return Array.from(counts, ([name, flows]) => ({ name, flows }));
}

function largest(counts: ReadonlyMap<string, number>, max: number): Group[] {
  return groupsOf(counts)
    .sort((a, b) => b.flows - a.flows || (a.name < b.name ? -1 : 1))
    .slice(0, max);
}

/** Adds up the groups of the same name, and keeps the largest. */
export function largestGroups(
  all: Readonly<Record<"ports" | "networks", readonly Group[]>>,
): ReturnType<FlowSummary["groups"]> {
  const sums = (groups: readonly Group[]): Map<string, number> =>
    groups.reduce((sum, { name, flows }) => sum.set(name, (sum.get(name) ?? 0) + flows), new Map<string, number>());
  return { ports: largest(sums(all.ports), portsMax), networks: largest(sums(all.networks), networksMax), ages: [] };
}
