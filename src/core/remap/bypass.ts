/**
 * A share and an affinity give new flows to more than one instance. A side that is dead or fails a check is *bypassed* until it
 * works again. The policy stays as it is, and a new leader finds the bypass again from the nodes' reports.
 *
 * Only the address's own checks count at the source, because those of a remap may test what is new at the target.
 */
import { type Check, stateOfCheck } from "../api/check.ts";
import { bypassSource, bypassTarget } from "../node/bypass.ts";
import type { AgentAddress } from "../node/state.ts";
import { type AddressRemaps, hasReturnedTo } from "./address-remaps.ts";
import { resultsAt } from "./checks.ts";
import { isCutOrdered } from "./cuts.ts";
import { stillHolds } from "./phase.ts";
import type { Bypass, RemapRecord, RemapState } from "./record.ts";
import { isSilent } from "./source-loss.ts";
import { amend, type Context } from "./transition.ts";
import type { View } from "./waits.ts";

export function isShared(record: RemapRecord): boolean {
  return (record.policy.sharePercent ?? 100) < 100 && stillHolds(record) && !isCutOrdered(record);
}

/** Whether the source gets new flows after the flip. The newest remap's affinity applies to all earlier holders. */
export function feedsSource({ record }: RemapState, { later, remaps }: View): boolean {
  if (!stillHolds(record) || !record.policy.follow || later.returned) return false;
  if (later.exists) return remaps.flipped[0]?.record.policy.clientAffinityMs !== undefined;
  return isShared(record) || record.policy.clientAffinityMs !== undefined;
}

export function noteBypass<S extends RemapState>(state: S, context: Context): S {
  const bypass = feedsSource(state, context.view) ? bypassOf(state, context) : undefined;
  return bypass?.reason === state.live.bypass?.reason ? state : amend(state, { bypass });
}

/** If both sides fail a check, the check may be wrong, and both keep their flows. */
function bypassOf(state: RemapState, context: Context): Bypass | undefined {
  const { record, live } = state;
  const { world, later, remaps, ownChecks = [] } = context.view;
  const { source, sourcePrivate, address } = record;
  const echo = world.agents.get(later.holder)?.status.hosts?.find(({ host }) => host === sourcePrivate);
  const dead = { instance: source, reason: `it does not answer ${later.holder}` };
  if (echo === undefined ? isSilent(state, context) : !echo.answers) return dead;
  const known = echo !== undefined && live.bypass?.reason === dead.reason ? undefined : live.bypass;
  const failureAt = (instance: string, checks: readonly Check[]): Bypass | undefined => {
    const agent = world.agents.get(instance);
    const results = resultsAt(agent, address, checks);
    const failed = results.find(({ passing }) => !passing);
    if (failed !== undefined)
      return { instance, reason: `its check ${failed.check} ${stateOfCheck(failed)} (${failed.message})` };
    const isHealthy = agent?.connected === true && results.length === checks.length;
    return !isHealthy && known?.instance === instance ? known : undefined;
  };
  const newest = remaps.flipped[0]?.record ?? record;
  const ofSource = failureAt(source, ownChecks);
  const ofHolder = failureAt(newest.target, newest.policy.checks ?? []);
  if (ofHolder === undefined) return ofSource;
  return ofSource === undefined && !later.exists && isShared(record) ? ofHolder : undefined;
}

/** An agent's orders, with the bypasses of all open remaps. */
export function withBypasses(orders: AgentAddress, remaps: AddressRemaps): AgentAddress {
  return remaps.flipped.reduce((address, { record, live: { bypass } }, index) => {
    if (bypass === undefined || !stillHolds(record) || hasReturnedTo(remaps, record.source, record.generation))
      return address;
    if (bypass.instance === record.source) return bypassSource(address, record.source);
    return index === 0 && isShared(record) && address.share?.source === record.source ? bypassTarget(address) : address;
  }, orders);
}

export function bypassWarnings({ record, live: { bypass } }: RemapState): string[] {
  if (bypass === undefined || !stillHolds(record)) return [];
  return [`${bypass.instance} gets no new connections of ${record.address}, because ${bypass.reason}`];
}
