/** Draws one remap of the chaos run: its options, and how its drain ends. Pure. */
import { ports } from "../../../services/lab/traffic/protocol.ts";
import type { RemapPolicy } from "../../../src/core/api/policy.ts";
import type { Random } from "../../simulation/random.ts";
import type { ChaosAddress } from "./sites.ts";

/**
 * - `overlap`: the old connections stay open during the next remap.
 * - `close`: the clients close the old connections.
 * - `cut`, `deadline`: baton resets the source's connections, on request or at a deadline.
 * - `abort`: an abort follows the request at once. Then the clients close their connections.
 */
export const endings = ["overlap", "close", "cut", "deadline", "abort"] as const;
export type Ending = (typeof endings)[number];

export interface Move {
  readonly address: string;
  /** The target is this many instances after the holder. An abort makes the holder unpredictable. */
  readonly hops: number;
  readonly policy: Partial<RemapPolicy>;
  readonly hasDatagrams: boolean;
  readonly ending: Ending;
}

type Policy = Move["policy"];

interface Option {
  readonly chance: number;
  /** `policy` has the options of the entries before this one. */
  readonly fits?: (policy: Policy, edge: ChaosAddress["edge"]) => boolean;
  readonly draw: (random: Random, edge: ChaosAddress["edge"]) => Policy;
}

export const webPorts = [`tcp/${ports.http}`, `udp/${ports.datagrams}`] as const;
const udp = { idleMs: 3_000, flows: "follow", exceptPorts: [] } as const;

const options: readonly Option[] = [
  { chance: 1, draw: (random) => ({ lingerMs: pick(random, [0, 200, 1_000]), udp }) },
  { chance: 0.1, draw: () => ({ udp: { ...udp, flows: "move" } }) },
  { chance: 0.5, draw: (random, edge) => ({ channel: pick(random, channels[edge]) }) },
  { chance: 0.25, fits: (_, edge) => edge === "gateways", draw: () => ({ steer: "source" }) },
  { chance: 0.1, fits: (_, edge) => edge === "gateways", draw: () => ({ ports: webPorts }) },
  { chance: 0.3, fits: ({ steer }, edge) => edge === "gateways" && !steer, draw: () => ({ returnPath: "direct" }) },
  { chance: 0.3, fits: ({ steer }) => !steer, draw: (random) => ({ unknown: pick(random, ["drop", "reset"]) }) },
  { chance: 0.2, draw: (random) => ({ checks: [pick(random, [`tcp:${ports.echo}`, `http:${ports.http}/whoami`])] }) },
  { chance: 0.1, draw: () => ({ clientAffinityMs: 1_000 }) },
  { chance: 0.1, draw: (random) => ({ sharePercent: random.below(100), rampMs: 2_000 }) },
];

/** A neighbour on a LAN fills the fabric's MTU, which leaves no room for a tunnel. A provider checks source addresses. */
const channels = {
  gateways: ["direct", "vxlan"],
  routed: ["direct", "vxlan"],
  lan: ["direct"],
  hetzner: ["vxlan"],
} as const;
const endingsByFrequency = ["overlap", "overlap", "overlap", "close", "close", "close", ...endings] as const;

export function drawMove(random: Random, { address, edge }: ChaosAddress, instances: number): Move {
  let policy: Policy = {};
  for (const { chance, fits, draw } of options)
    if (random.chance(chance) && fits?.(policy, edge) !== false) policy = { ...policy, ...draw(random, edge) };
  // The run can't tell which of the divided connections a cut must reset.
  const ending = pick(random, dividesConnections(policy) ? (["close"] as const) : endingsByFrequency);
  if (ending === "deadline") policy = { ...policy, onDeadline: "cut", ...(random.chance(0.5) && { cutOverMs: 1_000 }) };
  return { address, hops: 1 + random.below(instances - 1), policy, hasDatagrams: random.chance(0.4), ending };
}

/** Reports whether the source gets some of the new connections during the drain. */
export function dividesConnections({ ports: moved, clientAffinityMs, sharePercent }: Policy): boolean {
  return (moved ?? clientAffinityMs ?? sharePercent) !== undefined;
}

export function pick<const T>(random: Random, choices: readonly T[]): T {
  const choice = choices[random.below(choices.length)];
  if (choice === undefined) throw new Error("there is nothing to choose from");
  return choice;
}
