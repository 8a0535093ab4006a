/** The checks of a remap: what the target's agent is asked to run, what it has found, and what the remap then waits for. */

import {
  type Check,
  type CheckResult,
  checksMax,
  comparedWithOldHost,
  type Finding,
  isTlsCheck,
  isUrlCheck,
  needsOldHost,
  partsOfCheck,
  portOfCheck,
} from "../api/check.ts";
import { isAgentEdge } from "../api/edge.ts";
import type { BatonError } from "../api/error.ts";
import type { RemapPolicy } from "../api/policy.ts";
import type { IpAddress } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";
import type { Inventory } from "../inventory/inventory.ts";
import { entriesWith } from "../node/entries.ts";
import type { CheckRequest } from "../node/state.ts";
import type { AddressRemaps } from "./address-remaps.ts";
import { hasEnded, isPending } from "./phase.ts";
import type { RemapState, Wait } from "./record.ts";
import { amend } from "./transition.ts";
import type { View } from "./waits.ts";
import { type AgentFacts, lackOf, type World } from "./world.ts";

export function checkRequests(name: string, { pending, flipped: [newest] }: AddressRemaps): CheckRequest[] {
  return [pending, newest].flatMap((state) => {
    if (state === undefined || hasEnded(state.record)) return [];
    const { policy, address, source, sourcePrivate, target, targetPrivate, edge } = state.record;
    const { checks = [] } = policy;
    const at = (own: IpAddress, some: readonly Check[]): CheckRequest[] =>
      some.map((check) => ({ check, address, private: own, onHost: edge?.onHost === true }));
    if (name === target) return at(targetPrivate, checks);
    return name === source && state.live.checksSource ? at(sourcePrivate, checks.filter(isTlsCheck)) : [];
  });
}

/** An agent that is not connected has none. */
function findingAt(agent: AgentFacts | undefined, address: IpAddress, check: Check): Finding | undefined {
  const reports = (agent?.connected === true && agent.status.checks) || [];
  return entriesWith(reports, "address", address).find((one) => one.check === check);
}

function resultOf(check: Check, { passing, message, deferred, overdue }: Finding): CheckResult {
  return { check, passing, message, ...(deferred && { deferred }), ...(overdue && { overdue }) };
}

/** Leaves out checks without a result. */
export function resultsAt(agent: AgentFacts | undefined, address: IpAddress, checks: readonly Check[]): CheckResult[] {
  return checks.flatMap((check) => {
    const found = findingAt(agent, address, check);
    return found === undefined ? [] : resultOf(check, found);
  });
}

/**
 * The checks end when a later remap has moved the address on. Before the flip, a check that meets an expired certificate has no result
 * until the source has run it too.
 */
export function noteChecks<S extends RemapState>(state: S, { world, later }: View): S {
  const { policy, source, target, address } = state.record;
  if (policy.checks === undefined) return state;
  if (later.exists) return amend(state, { checks: undefined, checksSource: undefined });
  const old = world.agents.get(source);
  const canCompare =
    isPending(state.record) && old?.connected === true && lackOf("url-checks", [source], world).length === 0;
  let checksSource: true | undefined;
  const checks = policy.checks.flatMap((check) => {
    const found = findingAt(world.agents.get(target), address, check);
    if (found === undefined) return [];
    if (!canCompare || !needsOldHost(found)) return resultOf(check, found);
    checksSource = true;
    const atSource = findingAt(old, address, check);
    return atSource === undefined ? [] : resultOf(check, comparedWithOldHost(found, atSource));
  });
  return amend(state, { checks, checksSource });
}

/** Call {@link noteChecks} first. A deferred check lets the address flip. */
export function checkWaits({ record, live: { checks } }: RemapState): Wait[] {
  const { policy, target } = record;
  if (checks === undefined) return [];
  const open = (policy.checks ?? []).flatMap((check) => {
    const result = checks.find((one) => one.check === check);
    const isMet = result?.passing || (result?.deferred && isPending(record));
    return isMet ? [] : [`${check} (${result?.message ?? "no result yet"})`];
  });
  return open.length === 0 ? [] : [{ node: target, what: `to pass the check ${open.join(", ")}`, kind: "check" }];
}

/** The address's own checks that concern these ports. Without ports: the rest of the address. */
export function ownChecks({ settings, addresses }: Inventory, address: IpAddress, ports?: readonly Port[]): Check[] {
  const apart = addresses.get(address)?.ports ?? [];
  return (settings.get(address)?.checks ?? []).filter((check) => {
    const tested = portOfCheck(check);
    return ports?.some((port) => port === tested) ?? !apart.some(({ port }) => port === tested);
  });
}

/** The policy that a remap of the address gets. */
export function withOwnChecks(
  { skipChecks, ...policy }: RemapPolicy,
  address: IpAddress,
  inventory: Inventory,
): RemapPolicy {
  // The edges `lan` and `routed` have checks of their own, and read the option from the record.
  if (skipChecks && isAgentEdge(inventory.addresses.get(address)?.edge?.name ?? "")) return { ...policy, skipChecks };
  const own = skipChecks ? [] : ownChecks(inventory, address, policy.ports);
  return own.length === 0 ? policy : { ...policy, checks: [...new Set([...(policy.checks ?? []), ...own])] };
}

/** A caller can only name a command. The agent's own configuration says what it is. */
export function checkRefusals(checks: readonly Check[], instance: string, world: World): BatonError[] {
  if (checks.length > checksMax) {
    const message = `with those of the address there are ${checks.length} checks, but at most ${checksMax} are possible: name fewer, or remove some from the address`;
    return [{ code: "INVALID_ARGUMENT", message }];
  }
  const hello = world.agents.get(instance)?.hello;
  if (checks.length === 0 || hello === undefined) return [];
  const tooOld = lackOf(checks.some(isUrlCheck) ? "url-checks" : "checks", [instance], world);
  const unknown = checks.filter((check) => partsOfCheck(check)?.kind === "command" && !hello.checks?.includes(check));
  if (tooOld.length > 0 || unknown.length === 0) return tooOld;
  const known = hello.checks?.join(", ") ?? "none";
  const port = unknown.find((check) => /^\d+$/.test(check));
  const next = port === undefined ? "add it to checks in its configuration" : `for a port, write tcp:${port}`;
  const message = `the agent of ${instance} has no check ${unknown.join(", ")} (it has: ${known}): ${next}`;
  return [{ code: "INVALID_ARGUMENT", message }];
}
