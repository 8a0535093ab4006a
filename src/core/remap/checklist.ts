/**
 * What a remap still waits for: which nodes must acknowledge what before the next step.
 *
 * The lists are computed from the nodes' reports each time. Nothing of them is stored, and a new leader has them as
 * soon as the nodes have reported. Nodes that an operator has removed (`instances rm`, `gateways rm`) are not waited
 * for.
 */

import type { BatonError } from "../api/error.ts";
import { entriesWith, entryWith } from "../node/entries.ts";
import { type AgentState, hasSwitched, type ShardPosition } from "../node/state.ts";
import { activeOwners, drainingOwners, relayOf, remapsInForce, stayingAt } from "./address-remaps.ts";
import type { EdgeStep } from "./edge.ts";
import { edgeOf } from "./edges/edges.ts";
import { entryOf, onlyEndsRelay } from "./entry.ts";
import { isFlipped, isSourceLost } from "./phase.ts";
import {
  loadId,
  type OwnerLink,
  proofId,
  type RemapState,
  snapshotBarrierId,
  switchBarrierId,
  type Wait,
} from "./record.ts";
import { returnPathOf } from "./return-path.ts";
import { onFlowTable } from "./table-waits.ts";
import { addressOf, agentWait, type View } from "./waits.ts";
import type { NodeFacts } from "./world.ts";

/** Node name that stands for the trackers in a list of waits. */
export const trackerNode = "tracker";

function isUnattended({ record }: RemapState): boolean {
  return record.failover?.unattended === true;
}

/** The owners whose acknowledgements the remap needs before it drains. */
function awaitedOwners(state: RemapState, view: View): readonly OwnerLink[] {
  return isUnattended(state) ? [] : drainingOwners(view.remaps, state);
}

export function linkWaits(state: RemapState, view: View): Wait[] {
  const { record } = state;
  const owners = activeOwners(view.remaps, state);
  const ends = owners.flatMap((owner) => [
    ...(isUnattended(state) ? [] : [{ name: owner.owner, owner }]),
    { name: entryOf(record).instance, owner },
  ]);
  return ends.flatMap(({ name, owner }) =>
    agentWait(view, name, `to set up channel ${owner.link} (${owner.kind})`, (agent) =>
      entriesWith(agent.applied?.links, "id", owner.link).some(
        (link) => link.kind === owner.kind && link.peerPrivate === otherEnd(state, owner, name),
      ),
    ),
  );
}

export function preparingWaits(state: RemapState, view: View): Wait[] {
  const links = linkWaits(state, view);
  const barriers = publishedWaits(
    state,
    view,
    snapshotBarrierId(state.record.id),
    "to publish a snapshot of its connections",
  );
  const proofs = isUnattended(state) ? [] : proofWaits(state, view);
  const nodes = [...edgeWaits("prepare", state, view), ...links, ...onFlowTable(state, barriers)];
  const id = snapshotBarrierId(state.record.id);
  const missing = barriers.length > 0 || state.live.barriersPassed.includes(id);
  const barrier =
    missing || awaitedOwners(state, view).length === 0 ? [] : [trackerWait("the snapshot", state, view, id)];
  return [...nodes, ...proofs, ...onFlowTable(state, barrier)];
}

export function armingWaits(state: RemapState, view: View): Wait[] {
  const { record } = state;
  const { address } = record;
  const { instance: follower } = entryOf(record);
  const owners = drainingOwners(view.remaps, state);
  const holdsOpens = record.policy.ports === undefined && edgeOf(record).holdsOpens;
  const ready = [...new Set([record.target, follower])].flatMap((name) =>
    agentWait(view, name, `to be ready to follow connections of ${address}`, ({ applied }) => {
      const entry = addressOf(applied, record);
      if (entry === undefined) return false;
      if (name === record.target && holdsOpens && !entry.holdOpens) return false;
      return name !== follower || owners.every(({ link }) => entry.follows.some((follow) => follow.link === link));
    }),
  );
  const loads = awaitedOwners(state, view).flatMap(({ owner }) =>
    agentWait(
      view,
      follower,
      `to load the connections of ${owner} from the trackers`,
      ({ status }) => entryWith(status.loads, "id", loadId(record.id, owner)) !== undefined,
    ),
  );
  const source = awaitedOwners(state, view)
    .filter(({ owner }) => owner === record.source && record.relay === undefined)
    .flatMap(({ owner, link }) =>
      agentWait(view, owner, `to prepare for the switch (channel ${link})`, ({ applied }) => {
        const egress = addressOf(applied, record)?.egress;
        return egress?.kind === "armed" && egress.link === link;
      }),
    );
  return [...edgeWaits("arm", state, view), ...ready, ...onFlowTable(state, loads), ...source];
}

/** What the remap's edge has to do in a step. */
export function edgeWaits(step: EdgeStep, state: RemapState, view: View): Wait[] {
  return edgeOf(state.record).waits[step](state, view);
}

/** Waits for the source only. Its acknowledgement ends the measured switch time. */
export function sourceReturnWaits(state: RemapState, view: View): Wait[] {
  return ownerReturnWaits(state, view).filter(({ node }) => node === state.record.source);
}

export function returnWaits(state: RemapState, view: View): Wait[] {
  const { record } = state;
  const target = agentWait(
    view,
    record.target,
    `to allow outgoing connections from ${record.address}`,
    ({ applied }) => {
      const entry = addressOf(applied, record);
      if (entry === undefined || hasSwitched(entry.egress)) return false;
      return record.policy.ports === undefined ? !entry.holdOpens : entry.generation === record.generation;
    },
  );
  return [...ownerReturnWaits(state, view), ...target, ...resetWaits(state, view)];
}

function ownerReturnWaits(state: RemapState, view: View): Wait[] {
  return awaitedOwners(state, view).flatMap((entry) => {
    const { owner, link } = entry;
    const path = returnPathOf(view.remaps, state, entry);
    const what =
      path === "direct" ? `to open new connections through channel ${link}` : `to reply through channel ${link}`;
    return agentWait(view, owner, what, ({ applied }) => {
      const egress = addressOf(applied, state.record)?.egress;
      return egress?.kind === path && egress.link === link;
    });
  });
}

/** With policy `follow: false`, a connected source resets its own connections. */
function resetWaits(state: RemapState, view: View): Wait[] {
  const { record } = state;
  if (record.policy.follow || onlyEndsRelay(record) || view.world.agents.get(record.source)?.connected !== true)
    return [];
  return agentWait(view, record.source, "to reset its connections", ({ applied, status }) => {
    if (addressOf(applied, record)?.cut !== true) return false;
    return entriesWith(status.drains, "address", record.address).some(
      (drain) => drain.open === (drain.unresettable ?? 0),
    );
  });
}

export function barrierWaits(state: RemapState, view: View): Wait[] {
  const id = switchBarrierId(state.record.id);
  const barriers = publishedWaits(state, view, id, "to publish a barrier after the switch");
  if (barriers.length > 0 || state.live.barriersPassed.includes(id)) return onFlowTable(state, barriers);
  if (awaitedOwners(state, view).length === 0) return [];
  return onFlowTable(state, [trackerWait("all events up to the switch", state, view, id)]);
}

export function settleWaits(state: RemapState, view: View): Wait[] {
  const { record } = state;
  return activeOwners(view.remaps, state).flatMap(({ owner, link }) =>
    agentWait(
      view,
      entryOf(record).instance,
      `to apply the policy for unknown packets to connections of ${owner}`,
      ({ applied }) => addressOf(applied, record)?.follows.some((follow) => follow.link === link && follow.settled),
    ),
  );
}

/**
 * Waits until neither end has anything left of the remap's channel. A source that is lost gets its new state when it
 * comes back.
 */
export function removalWaits(state: RemapState, view: View, nodes: "all" | "connected"): Wait[] {
  const { record } = state;
  const kept = new Set(
    remapsInForce(view.remaps).flatMap((other) => activeOwners(view.remaps, other).map((o) => o.link)),
  );
  const links = record.owners.filter(({ link }) => !kept.has(link));
  const own = view.later.link;
  const all = own === undefined || kept.has(own.link) ? links : [...links, own];
  const keepsRole =
    onlyEndsRelay(record) ||
    relayOf(view.remaps)?.instance === record.source ||
    stayingAt(view.remaps, record.source) !== undefined;
  const drains = (entry: AgentState["addresses"][number] | undefined) =>
    entry !== undefined && (!keepsRole || (entry.watchDrain && entry.generation === record.sourceGeneration));
  const serves = (name: string, applied: AgentState) =>
    isFlipped(record) && name === record.source && !view.later.returned && drains(addressOf(applied, record));
  const names = new Set([record.target, view.later.holder, ...record.owners.map(({ owner }) => owner), record.source]);
  return [...names].flatMap((name) => {
    const present = view.world.agents.get(name)?.connected === true;
    if (!present && (nodes === "connected" || (name === record.source && isSourceLost(record)))) return [];
    return agentWait(view, name, `to remove what it has set up for ${record.address}`, ({ applied }) =>
      applied === undefined
        ? false
        : !all.some(({ link }) => mentions(applied, record, link)) && !serves(name, applied),
    );
  });
}

/** Positions that the owners have reported for a barrier, by owner. Owners without a report are missing. */
export function markPositions(
  state: RemapState,
  view: View,
  id: string,
): ReadonlyMap<string, readonly ShardPosition[]> {
  const positions = new Map<string, readonly ShardPosition[]>();
  for (const { owner } of drainingOwners(view.remaps, state)) {
    const barrier = entryWith(view.world.agents.get(owner)?.status.barriers, "id", id);
    if (barrier !== undefined) positions.set(owner, barrier.positions);
  }
  return positions;
}

/** Packet size that every sender has proven through a link; 0 if one has no proof yet, or if there is no sender. */
export function provenSize(state: RemapState, view: View, owner: OwnerLink): number {
  const id = proofId(state.record.id, owner);
  const senders = edgeOf(state.record).proofSenders(view.world, state.record);
  const sizes = senders.map(({ name }) => proofOf(senders, id, name));
  return sizes.length === 0 ? 0 : Math.min(...sizes);
}

function proofWaits(state: RemapState, view: View): Wait[] {
  const { record } = state;
  const { instance } = entryOf(record);
  const senders = edgeOf(record).proofSenders(view.world, record);
  return activeOwners(view.remaps, state).flatMap((owner) =>
    senders.flatMap(({ name: sender }): Wait[] => {
      const size = proofOf(senders, proofId(record.id, owner), sender);
      if (size >= owner.packetSize) return [];
      const back = returnPathOf(view.remaps, state, owner) === "direct" ? "" : ` → ${instance}`;
      const channel = `${instance} → ${owner.owner}${back}`;
      const path = sender === instance ? channel : `${sender} → ${channel} → a gateway`;
      const seen = size === 0 ? "none came back" : `the largest that came back has ${size} bytes`;
      const what = `to get back a test packet of ${owner.packetSize} bytes through channel ${owner.link} (${owner.kind}), ${path}; ${seen}`;
      return [{ node: sender, what, kind: size === 0 ? "proof" : "size" }];
    }),
  );
}

/** Checks the reports of all senders, because a proof may come back to another node than its sender. */
function proofOf(senders: readonly NodeFacts<unknown>[], id: string, sender: string): number {
  const reports = senders.flatMap(({ status }) => entriesWith(status.proofs, "id", id));
  return Math.max(0, ...reports.filter((proof) => proof.sender === sender).map(({ mtu }) => mtu));
}

/**
 * Returns the first fault that a participating node reports for the whole node, this address or this remap's links. A
 * source whose connections are given up need not be able to serve the address.
 */
export function faultOf({ record }: RemapState, { world }: View): BatonError | undefined {
  const serving = [record.target, ...record.owners.map(({ owner }) => owner), entryOf(record).instance];
  const concerned = record.failover?.unattended === true ? [record.target] : [...serving, record.source];
  const nodes = [...new Set(concerned)].flatMap((name) => world.agents.get(name) ?? []);
  for (const { name, faults } of [...nodes, ...edgeOf(record).nodes(world)]) {
    const serves = name !== record.source || serving.includes(name);
    const fault = faults.find(({ address, link }) => {
      if (link !== undefined) return record.owners.some((owner) => owner.link === link);
      return address === undefined || (serves && address === record.address);
    });
    if (fault !== undefined) return { code: fault.code, message: `${name}: ${fault.message}` };
  }
  return undefined;
}

function publishedWaits(state: RemapState, view: View, id: string, what: string): Wait[] {
  return awaitedOwners(state, view).flatMap(({ owner }) =>
    agentWait(view, owner, what, ({ status }) => entryWith(status.barriers, "id", id) !== undefined),
  );
}

/** Lists the shards in which the barrier has positions. */
function trackerWait(what: string, state: RemapState, view: View, id: string): Wait {
  const { barrierTrouble } = state.live;
  const positions = [...markPositions(state, view, id).values()].flat();
  const shards = [...new Set(positions.map(({ shard }) => shard))].sort((a, b) => a - b);
  const where = `${shards.length === 1 ? "shard" : "shards"} ${shards.join(", ")}`;
  const trouble = barrierTrouble === undefined ? "" : `: ${barrierTrouble}`;
  return { node: trackerNode, what: `to apply ${what} in ${where}${trouble}`, kind: "tracker" };
}

function mentions(applied: AgentState, record: RemapState["record"], link: number): boolean {
  const isFollowed = addressOf(applied, record)?.follows.some((follow) => follow.link === link) === true;
  return isFollowed || entryWith(applied.links, "id", link) !== undefined;
}

function otherEnd({ record }: RemapState, owner: OwnerLink, name: string): string {
  return name === owner.owner ? entryOf(record).private : owner.ownerPrivate;
}
