/** What the view of an instance says about its drain or its resume. */

import { isOpen } from "../api/evacuation.ts";
import type { ClientEvidence } from "../api/maintenance.ts";
import type { InstanceView } from "../api/views.ts";
import type { IpAddress } from "../flow/address.ts";
import { type PortRange, portsOutside } from "../flow/port-range.ts";
import type { AddressRemaps } from "../remap/address-remaps.ts";
import { clientEvidenceOf } from "../remap/client-evidence.ts";
import type { World } from "../remap/world.ts";
import { isOwnRequest } from "./drain.ts";
import type { EvacuationRecord } from "./progress.ts";
import { notUndone } from "./undo.ts";

export interface CurrentDrain {
  /** A drain of the instance has not been undone. */
  readonly isDrain: boolean;
  /** The addresses that it or an open resume has moved, each with the id of its last such remap. */
  readonly remaps: ReadonlyMap<IpAddress, string>;
  readonly ignorePorts: readonly PortRange[];
}

/** `own`: the instance's evacuations, oldest first. */
export function currentDrainOf(own: readonly EvacuationRecord[]): CurrentDrain | undefined {
  const drains = notUndone(own).filter(({ drain }) => drain !== undefined);
  const records = [...drains, ...own.slice(-1).filter((one) => one.undo && one.drain !== undefined && isOpen(one))];
  const newest = records.at(-1)?.drain;
  if (newest === undefined) return undefined;
  const moved = records.flatMap(({ moves }) => moves).filter(({ state }) => state !== "failed");
  const remaps = new Map(moved.flatMap(({ address, remap }) => (remap === undefined ? [] : [[address, remap]])));
  return { isDrain: drains.length > 0, remaps, ignorePorts: newest.ignorePorts };
}

/** A drain, or the evacuation at a shutdown. Its repetitions belong to it. */
export interface HostDrain {
  readonly id: string;
  readonly remaps: ReadonlySet<string>;
  readonly isShutdown: boolean;
}

/** Undefined from the start of a resume on. `own`: the instance's evacuations, oldest first. */
export function hostDrainOf(own: readonly EvacuationRecord[]): HostDrain | undefined {
  const records = notUndone(own).filter((one) => one.drain !== undefined || isOwnRequest(one));
  const beginsAnew = ({ drain, moves }: EvacuationRecord): boolean =>
    drain?.changedCordon === true || moves.some(({ adopted }) => !adopted);
  const current = records.slice(Math.max(0, records.findLastIndex(beginsAnew)));
  const [first] = current;
  if (first === undefined || own.slice(-1).some((one) => one.undo && isOpen(one))) return undefined;
  const remaps = new Set(current.flatMap(({ moves }) => moves.flatMap(({ remap }) => remap ?? [])));
  return { id: first.id, remaps, isShutdown: current.at(-1)?.drain === undefined };
}

export type DrainView = Pick<InstanceView, "drained" | "movedClients" | "drainStatus">;

export function drainViewOf(
  { isDrain, remaps, ignorePorts }: CurrentDrain,
  isCordoned: boolean,
  cluster: { readonly world: World; addressRemaps(address: IpAddress): AddressRemaps | undefined },
): DrainView {
  const movedClients = [...remaps].flatMap(([address, id]): ClientEvidence[] => {
    const last = cluster.addressRemaps(address)?.flipped[0];
    if (last?.record.id !== id) return [];
    const evidence = clientEvidenceOf(last, cluster.world);
    const ports = portsOutside(ignorePorts, evidence.ports);
    return ports.length === 0 && evidence.ports.length > 0 ? [] : [{ ...evidence, ports }];
  });
  return { ...(isDrain && isCordoned && { drained: true }), ...(movedClients.length > 0 && { movedClients }) };
}
