/** How many connections take each way between the edge, the target and the source of a remap. Pure. */
import { isEnded } from "./curve.ts";
import { hasFlipped } from "./fleet.ts";
import type { Owners, RemapRow } from "./tables.ts";

/** Connections that end at the source; at the target. */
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

/** Without `owners`, all connections that the target has accepted count as open. */
export function trafficOf(remap: RemapRow, owners: Owners | undefined): Traffic {
  if (!hasFlipped(remap)) {
    const load = { old: owners?.[remap.source] ?? remap.flows.atSwitch, fresh: 0 };
    return { ...load, toSource: load };
  }
  const [old, fresh] = [
    remap.flows.remaining,
    owners === undefined ? remap.flows.newAtTarget : (owners[remap.target] ?? 0),
  ];
  const load = { old, fresh };
  if (remap.policy.steer === "source") return { ...load, toSource: load, channel: { old: 0, fresh } };
  return { ...load, toTarget: load, ...(!isEnded(remap) && { channel: { old, fresh: 0 } }) };
}
