/** How many connections take each way between the edge, the target and the source of a remap. Pure. */
import { isEnded } from "./curve.ts";
import { hasFlipped } from "./fleet.ts";
import type { Owners, RemapRow } from "./tables.ts";

/** `old`: open at the source. `fresh`: accepted by the target since the switch, also those that have ended. */
export interface Load {
  readonly old: number;
  readonly fresh: number;
}

/** A way that packets don't take is absent. */
export interface Traffic extends Load {
  readonly toTarget?: Load;
  readonly toSource?: Load;
  /** From the target to the source, or the other way if the source steers. */
  readonly channel?: Load;
}

/** After the switch these are the figures of the chart and the report. Before it, only `owners` has a count. */
export function trafficOf(remap: RemapRow, owners: Owners | undefined): Traffic {
  if (!hasFlipped(remap)) {
    const load = { old: owners?.[remap.source] ?? remap.flows.atSwitch, fresh: 0 };
    return { ...load, toSource: load };
  }
  const { remaining: old, newAtTarget: fresh } = remap.flows;
  const load = { old, fresh };
  if (remap.policy.steer === "source") return { ...load, toSource: load, channel: { old: 0, fresh } };
  return { ...load, toTarget: load, ...(!isEnded(remap) && { channel: { old, fresh: 0 } }) };
}
