/**
 * A *departed* instance was removed or revoked. It gets no further order, so it may still act on its last one.
 * The members therefore get its name, and recognise its claims on their LAN.
 */
import { fnv1a32 } from "../flow/shard.ts";
import type { World } from "../remap/world.ts";

export interface Departures {
  /** Oldest first. Some may have registered again. */
  readonly removed: ReadonlySet<string>;
  readonly revoked: ReadonlySet<string> | undefined;
}

/** Every agent on a LAN gets the list. A fleet that replaces its machines would make it grow forever. */
const departedMax = 256;

/** The number by which a claim names its sender. */
export function claimantOf(instance: string): number {
  return fnv1a32(instance);
}

export function departedInstances({ removed, revoked }: Departures, { agents }: World): readonly string[] {
  return [
    ...[...removed].filter((name) => !agents.has(name)),
    ...[...(revoked ?? [])].filter((name) => agents.get(name)?.connected === false),
  ].slice(-departedMax);
}
