/** Puts the standbys that serve the holder's ports before those that don't. Among equals, the operator's order stays. */

import { portOfCheck } from "../api/check.ts";
import type { IpAddress } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";
import type { InstanceAddress } from "../inventory/inventory.ts";
import { reachShortfall } from "../reach/moves.ts";
import { networkShortfall, offNetworkShortfall } from "../remap/segment-proof.ts";
import type { World } from "../remap/world.ts";
import { deferralShortfall, destinationOf, judge, servedPorts, shortfallOf } from "../serving/judge.ts";
import type { Guarded } from "./guarded.ts";
import { SegmentMemory } from "./segment-memory.ts";

/** A holder's servers often end before it fails. So a port counts for this long after the holder has stopped listening. */
const rememberMs = 600_000;

export class StandbyOrder {
  /** For each address: when a holder last served each port, monotonic milliseconds. */
  #seenMs: ReadonlyMap<IpAddress, ReadonlyMap<Port, number>> = new Map();
  readonly #segments = new SegmentMemory();

  /** Call it with all guarded addresses. */
  rank(all: readonly Guarded[], world: World, nowMs: number): Guarded[] {
    const { agents } = world;
    this.#segments.note(all, world, nowMs);
    const seenMs = new Map<IpAddress, ReadonlyMap<Port, number>>();
    const ranked = all.map((guarded) => {
      const { address, holder, standbys, checks, isOnHost: onHost = false } = guarded;
      if (standbys.length < 2) return guarded;
      const at = (place: InstanceAddress) => destinationOf(address, place.private, { onHost });
      const seen = new Map([...(this.#seenMs.get(address) ?? [])].filter(([, atMs]) => nowMs - atMs < rememberMs));
      for (const port of servedPorts(agents.get(holder.instance)?.status, at(holder)) ?? []) seen.set(port, nowMs);
      seenMs.set(address, seen);
      // A check decides about its port, and also sees NAT rules that the judge does not know.
      const ports = [...seen.keys()].filter((port) => !checks.some((check) => portOfCheck(check) === port));
      const shortfallAt = (place: InstanceAddress) =>
        shortfallOf(judge(agents.get(place.instance)?.status, at(place), ports)) +
        deferralShortfall(agents.get(place.instance)?.status, at(place), place.private, checks) +
        reachShortfall(world.reach, place.instance, address) +
        (this.#segments.isOffSegment(address, place.instance, world) ? offNetworkShortfall : 0) +
        (guarded.isOnLan ? networkShortfall(address, place.instance, holder.instance, world) : 0);
      return { ...guarded, standbys: [...standbys].sort((a, b) => shortfallAt(a) - shortfallAt(b)) };
    });
    this.#seenMs = seenMs;
    return ranked;
  }
}
