/** Draws what operators and hosts of a cluster do, one step after another. The same seed gives the same steps. */
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import { Random } from "../../../simulation/random.ts";
import { publicA, publicB } from "../../../support/fake-cluster.ts";
import type { CommandName } from "../../../support/simulated-commands.ts";

export const hosts = ["vm-a", "vm-b", "vm-c"] as const;
export const addresses: readonly [IpAddress, IpAddress] = [publicA, publicB];
export type Host = (typeof hosts)[number];

/** An operator drains or resumes a host. */
export interface CommandStep {
  readonly kind: CommandName;
  readonly host: Host;
  /** The only target of a drain. */
  readonly to?: Host;
  /** When new clients come. `late`: some seconds after the start, as after a hook. */
  readonly clients: "always" | "late" | "never";
  /** The holders have connections at the start. Those of a drained host end after some seconds. */
  readonly hasConnections: boolean;
  /** The operator presses Ctrl-C, and may run another command at once. */
  readonly interrupt?: { readonly afterMs: number; readonly next: CommandName | undefined };
  /** The leader crashes, or a user cordons the host. */
  readonly meanwhile?: { readonly afterMs: number; readonly event: "new leader" | "cordon" };
}

export type Step =
  | CommandStep
  | { readonly kind: "shutdown" | "cordon" | "uncordon"; readonly host: Host }
  | { readonly kind: "remap"; readonly host: Host; readonly address: IpAddress }
  /** From now on the host refuses every new client. */
  | { readonly kind: "break"; readonly host: Host };

export interface Sequence {
  /** The addresses have a check that fails at all hosts, so every command skips it. */
  readonly skipsChecks: boolean;
  readonly steps: readonly Step[];
}

type Kind = Exclude<Step["kind"], "break">;
type Kinds = readonly [Kind, ...Kind[]];

const allKinds: Kinds = ["drain", "drain", "resume", "shutdown", "remap", "cordon", "uncordon"];
const usualAfter: Readonly<Record<Exclude<Kind, "cordon" | "uncordon">, Kinds>> = {
  drain: ["resume"],
  resume: ["drain", "drain", "shutdown"],
  shutdown: ["resume", "remap", "remap"],
  remap: ["drain"],
};
const stepsEach = 10;

/** Half of the moments fall into the moves, which take about 100 ms. The others fall into an undo, or into a wait. */
function drawMoment(random: Random): number {
  return random.chance(0.5) ? 10 + random.below(100) : random.pick([520, 560, 600, 1_500, 3_020, 3_100]);
}

export function drawSequence(seed: number): Sequence {
  const random = new Random(seed);
  let host: Host = "vm-a";
  let last: keyof typeof usualAfter = "resume";
  const steps = Array.from({ length: stepsEach }, (): Step => {
    // Operators mostly go on with the same host, and with a step that follows from their last one.
    if (random.chance(0.3)) host = random.pick(hosts);
    const kind = random.pick(random.chance(0.55) ? usualAfter[last] : allKinds);
    if (kind === "cordon" || kind === "uncordon") return { kind, host };
    last = kind;
    if (kind === "remap") return { kind, host, address: random.pick(addresses) };
    return kind === "shutdown" ? { kind, host } : drawCommand(kind, host, random);
  });
  // A host mostly breaks while it is out of service.
  const index = random.below(stepsEach / 2);
  const broken = random.chance(0.5) ? (steps[index]?.host ?? host) : random.pick(hosts);
  steps.splice(index + 1, 0, { kind: "break", host: broken });
  return { skipsChecks: random.chance(0.15), steps };
}

function drawCommand(kind: CommandName, host: Host, random: Random): CommandStep {
  const to = random.pick(hosts);
  const next = random.pick([kind, "drain", "resume", "resume", undefined] as const);
  const event = random.pick(["new leader", "cordon"] as const);
  return {
    kind,
    host,
    ...(kind === "drain" && to !== host && random.chance(0.6) && { to }),
    clients: random.pick(["always", "always", "late", "never"] as const),
    hasConnections: random.chance(0.5),
    ...(random.chance(0.4) && { interrupt: { afterMs: drawMoment(random), next } }),
    ...(random.chance(0.35) && { meanwhile: { afterMs: drawMoment(random), event } }),
  };
}
