/** What the target of a remap has seen of the address's clients: whether they reach it, and whether they are served (SPEC R30). */

import type { RemapClients } from "../api/remap.ts";
import { listenersMax, type Port, sortedPorts } from "../flow/port.ts";
import type { ClientWatch } from "../node/clients.ts";
import { entryWith } from "../node/entries.ts";
import type { AddressRemaps } from "./address-remaps.ts";
import { clientReportOf, isAnnounced, isJudged, unservedPorts } from "./client-evidence.ts";
import { stillHolds } from "./phase.ts";
import type { RemapRecord, RemapState } from "./record.ts";
import { amend, type Context } from "./transition.ts";
import type { View } from "./waits.ts";

/** The watch of a target from the moment that it is armed until its drain ends. */
export function clientWatches(name: string, remaps: AddressRemaps): ClientWatch[] {
  const { pending, flipped } = remaps;
  const armed = pending?.record.phase.kind === "arming" && pending.record.target === name ? pending : undefined;
  const record = (armed ?? flipped[0])?.record;
  return record?.target === name && stillHolds(record) ? [watchOf(record, remaps)] : [];
}

/**
 * The source of a drain or a resume counts from the preparation on. That of another remap watches only on a LAN, where nothing else
 * confirms that the network has followed. A failover has no baseline.
 */
export function baselineWatches(name: string, { pending, flipped: [last] }: AddressRemaps): ClientWatch[] {
  const next = pending?.record;
  const early = next?.phase.kind === "preparing" && isJudged(next) ? next : undefined;
  const records =
    next?.phase.kind === "arming" ? [next] : [early, last && stillHolds(last.record) ? last.record : undefined];
  return records.flatMap((record) => {
    if (record?.source !== name || record.servedPorts === undefined || record.failover !== undefined) return [];
    const { address, generation, servedPorts: ports } = record;
    return isJudged(record) || isAnnounced(record) ? { address, generation, ports } : [];
  });
}

/** A source that has never served a client says nothing about the ports, so those of the remap before it count too. */
export function watchOf(record: RemapRecord, { flipped }: AddressRemaps): ClientWatch {
  const ports = [...(record.servedPorts ?? [])];
  let { source, generation } = record;
  for (const { record: earlier } of flipped) {
    if (earlier.generation >= generation) continue;
    if (earlier.target !== source || earlier.clients?.firstServedAtMs !== undefined) break;
    ports.push(...(earlier.servedPorts ?? []));
    ({ source, generation } = earlier);
  }
  return { address: record.address, generation: record.generation, ports: sortedPorts(ports).slice(0, listenersMax) };
}

/**
 * Whether the edge has brought a client's packet to the target since it was armed: a SYN, a datagram, or a packet of an old
 * connection. Undefined if nothing shows that one has, and the target's agent does not report its clients.
 */
export function clientsReached({ record, live }: RemapState, { world }: View): boolean | undefined {
  const links = world.agents.get(record.target)?.status.links ?? [];
  const follows = record.owners.some(
    ({ link, owner }) => owner !== record.target && (entryWith(links, "id", link)?.followedPackets ?? 0n) > 0n,
  );
  return live.reached === true || follows || clientReportOf(record, world)?.reached;
}

/** Call it after the flip. The next write of the record stores what it notes. */
export function noteClients<S extends RemapState>(before: S, { view, now }: Context): S {
  if (view.later.exists) return before;
  const state = noteClientPorts(clientsReached(before, view) ? amend(before, { reached: true }) : before, view);
  const { record } = state;
  const report = clientReportOf(record, view.world);
  if (report === undefined) return state;
  const unserved = sortedPorts(unservedPorts(state, view.world).map(({ port }) => port));
  // A translated address is watched before its flip, when other traffic may use the private address.
  const flipMs = record.takenOverAtMs ?? record.phaseAtMs.switching ?? 0;
  const reportedMs =
    report.servedAgoMs === undefined ? undefined : Math.max(flipMs, Math.round(now.wallMs) - report.servedAgoMs);
  const firstServedAtMs = record.clients?.firstServedAtMs ?? reportedMs;
  const clients: RemapClients = {
    reached: record.clients?.reached === true || report.reached || firstServedAtMs !== undefined,
    ...(firstServedAtMs !== undefined && { firstServedAtMs }),
    ...(unserved.length > 0 && { unserved }),
  };
  return JSON.stringify(clients) === JSON.stringify(record.clients)
    ? state
    : { ...state, record: { ...record, clients } };
}

/** Remembers the ports at which the source has had open connections. */
export function noteClientPorts<S extends RemapState>(state: S, { world }: View): S {
  const { record, live } = state;
  const census = entryWith(world.agents.get(record.source)?.status.censuses, "address", record.address);
  const isNew = (port: Port): boolean =>
    !live.clientPorts?.includes(port) && census?.ports.some(({ name }) => name === port) === true;
  const added = record.servedPorts?.filter(isNew) ?? [];
  return added.length === 0 ? state : amend(state, { clientPorts: [...(live.clientPorts ?? []), ...added] });
}
