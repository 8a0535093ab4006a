/** The invariants of SPEC.md that a run checks, each after the events that can break it. */

import { mappingIn } from "../../../src/core/node/gateway-change.ts";
import type { AgentState, GatewayState } from "../../../src/core/node/state.ts";
import { isCutOrdered } from "../../../src/core/remap/cuts.ts";
import { hasEnded, hasReached, isFlipped, isPending, isSourceLost } from "../../../src/core/remap/phase.ts";
import { loadId, type RemapRecord } from "../../../src/core/remap/record.ts";
import { brokenWays } from "./packets.ts";
import type { WorldEvent } from "./surroundings.ts";
import { distantDeadlineMs } from "./workloads.ts";
import type { World } from "./world.ts";

type EventOf<Kind extends WorldEvent["kind"]> = Extract<WorldEvent, { readonly kind: Kind }>;

interface Invariant {
  /** Its numbers in SPEC.md. */
  readonly rule: string;
  /** Says what is broken; undefined or false if nothing is. */
  readonly check: (event: WorldEvent, world: World) => string | undefined | false;
}

function after<Kind extends WorldEvent["kind"]>(
  kinds: readonly Kind[],
  rule: string,
  check: (event: EventOf<Kind>, world: World) => string | undefined | false,
): Invariant {
  return { rule, check: (event, world) => kinds.includes(event.kind as Kind) && check(event as EventOf<Kind>, world) };
}

export const invariants: readonly Invariant[] = [
  after(["applied", "opened", "flip"], "D1, O1 to O4, R6, X1, X2", (_event, world) => brokenWays(world)[0]),
  after(["order"], "R2", ({ node, desired }, { ledger: { records } }) => {
    const unstored =
      desired.kind === "agent" ? unstoredAtAgent(desired.state, records) : unstoredAtGateway(desired.state, records);
    return unstored && `${node.name} is ordered to ${unstored}, but the store has no record for that`;
  }),
  after(["order"], "F3", ({ from, desired }, { ledger, leaders }) => {
    const later = leaders.find(({ coordinator }) => (coordinator.leader?.term ?? 0n) > desired.fence.term);
    const isExcused = ledger.hasSuspended || ledger.hasLostWrites;
    return !isExcused && later !== undefined && `${from.name} gives an order while ${later.name} leads a later term`;
  }),
  after(["applied"], "F1", ({ node, desired: { fence }, before }) => {
    const isOlder = before && (fence.term < before.fence.term || fence.generation < before.fence.generation);
    return isOlder && `${node.name} has replaced state ${before.fence.term}.${before.fence.generation} by an older one`;
  }),
  after(["applied"], "F7, F12", ({ node, desired, before }) => {
    if (desired.kind !== "gateway" || before?.kind !== "gateway") return false;
    const undone = before.state.mappings.find(
      ({ address, generation }) => (mappingIn(desired.state, address)?.generation ?? 0n) < generation,
    );
    return undone && `${node.name} maps ${undone.address} no longer, or with a generation below ${undone.generation}`;
  }),
  after(["lease"], "F7", ({ key, lease: { leader, beat, released } }) => {
    const isRenewal = beat > 0 || released;
    return isRenewal && `${leader} has written ${key} into a store that has lost it, where it would explain old states`;
  }),
  after(["applied"], "R1", (_event, { leaders }) => {
    for (const { name, coordinator } of leaders) {
      const pending = (coordinator.leader?.cluster.openRemaps() ?? []).filter(
        ({ record }) => record.phase.kind === "arming",
      );
      const addresses = pending.map(({ record }) => record.address);
      if (new Set(addresses).size < addresses.length) return `${name} arms two remaps of one address`;
    }
    return false;
  }),
  after(["record"], "R3", ({ record, before }, { ledger }) => {
    if (before === undefined || ledger.hasLostWrites || record.step < before.step) return false;
    const mayBeRefused = record.edge !== undefined && !hasReached(before.phase, "return");
    const goesBack =
      hasEnded(before) || (isFlipped(before) && (isPending(record) || (!isFlipped(record) && !mayBeRefused)));
    return goesBack && `${record.id} goes from ${before.phase.kind} to ${record.phase.kind}`;
  }),
  after(["record"], "R7, V1", ({ record: { id, idempotencyKey }, before }, { ledger }) => {
    if (before !== undefined || ledger.hasLostWrites) return false;
    // Only the last records count, because a remap of an incomplete group gives its key back (R19).
    const twin = [...ledger.remaps.values()].find(
      (other) => other.idempotencyKey === idempotencyKey && other.id !== id,
    );
    if (twin === undefined || ledger.late.has(id) || ledger.late.has(twin.id)) return false;
    return `${twin.id} and ${id} have the same idempotency key`;
  }),
  after(["record"], "R14", ({ record }, { ledger }) => {
    // A failover that follows nothing has no drain, and no probes. It reports a silent source as lost if the agent is away.
    const isUnprobed = record.failover?.unattended === true && !record.policy.follow;
    const hasFailed = ledger.failedHosts.has(record.source) || (isUnprobed && ledger.suspects.has(record.source));
    return isSourceLost(record) && !hasFailed && `${record.id} has lost ${record.source}, whose host has never failed`;
  }),
  after(["record"], "R26", ({ record }, { ledger }) => {
    const isEarly = record.policy.deadlineMs === distantDeadlineMs && !ledger.askedToCut.has(record.id);
    return isEarly && isCutOrdered(record) && `${record.id} is cut before its deadline`;
  }),
  after(["record"], "W1", ({ record: { failover, address, source, companions } }, { ledger }) => {
    // The addresses of a group go along, also from another holder.
    const goesAlong = companions && [...ledger.suspects].some((name) => failover?.reason.includes(name));
    const hasFailed = ledger.suspects.has(source) || goesAlong;
    return failover !== undefined && !hasFailed && `${address} fails over from ${source}, which has always answered`;
  }),
  after(["call"], "X5, X6", ({ host, request }, { ledger: { records } }) => {
    const explains = (record: RemapRecord): boolean =>
      record.address === request.address &&
      isFlipped(record) &&
      [record.target, record.source].includes(request.instance);
    return (
      !records.some(explains) && `${host} calls the driver for a move to ${request.instance} without a stored flip`
    );
  }),
];

function unstoredAtGateway({ mappings }: GatewayState, records: readonly RemapRecord[]): string | undefined {
  const unstored = mappings.find(
    ({ address, generation }) =>
      generation > 1n &&
      !records.some((record) => record.address === address && record.generation === generation && isFlipped(record)),
  );
  return unstored && `map ${unstored.address} with generation ${unstored.generation}`;
}

function unstoredAtAgent({ links, addresses }: AgentState, records: readonly RemapRecord[]): string | undefined {
  const link = links.find(({ id }) => !records.some(({ owners }) => owners.some((owner) => owner.link === id)));
  if (link !== undefined) return `set up link ${link.id}`;
  for (const follow of addresses.flatMap(({ follows }) => follows)) {
    const explains = ({ id, phase }: RemapRecord): boolean =>
      loadId(id, follow.owner) === follow.loadId &&
      (follow.settled ? hasReached(phase, "settle") : phase.kind !== "preparing");
    if (!records.some(explains)) return `follow ${follow.owner}${follow.settled ? " as settled" : ""}`;
  }
  return undefined;
}
