/**
 * Decides whether the holder of a guarded address has failed, and which standbys are healthy.
 *
 * Only fresh reports count, so a coordinator that is cut off concludes nothing. A kernel answers echo requests without its
 * agent, so a killed agent is no failure. A host that has never answered proves nothing, because a firewall may be the cause.
 */

import type { Explanation } from "../api/cause.ts";
import { isFailing } from "../api/check.ts";
import type { IpAddress } from "../flow/address.ts";
import type { InstanceAddress } from "../inventory/inventory.ts";
import type { HostReport } from "../node/status.ts";
import { resultsAt } from "../remap/checks.ts";
import { lacksBgpSession } from "../remap/edges/announcing.ts";
import type { Failover } from "../remap/record.ts";
import type { World } from "../remap/world.ts";
import { claimAt } from "./claim-reports.ts";
import { type Guarded, witnessesOf } from "./guarded.ts";

export interface FailoverFacts {
  readonly world: World;
  readonly cordoned: ReadonlySet<string>;
  /** Time since the leader has heard from the node, or since it began to lead. */
  silentMs(name: string): number;
}

/** Three missed heartbeats. */
export const unheardMs = 1_400;

/** Undefined: the holder works, or nothing proves that it does not. */
export function failureOf(guarded: Guarded, facts: FailoverFacts): Failover | undefined {
  const { address, holder, checks, hasGateways } = guarded;
  const all = witnessesOf(guarded, facts.world);
  // Every gateway carries clients. A standby that is down or cut off says nothing about the holder.
  const witnesses = hasGateways
    ? all
    : all.filter((name) => isHeard(name, facts) && !claimAt(name, address, facts.world)?.cutOff);
  const isSilent = witnesses.length > 0 && witnesses.every((name) => answers(name, holder.private, facts) === false);
  // A standby reaches the holder by another path than clients do. So the coordinator must have lost contact too.
  if (isSilent && (hasGateways || facts.silentMs(holder.instance) >= unheardMs))
    return { reason: `${holder.instance} does not answer ${witnesses.join(", ")}`, unattended: true };
  if (hasDeadRelay(guarded, facts))
    return { reason: `the relay ${guarded.relay?.instance} does not answer ${all.join(", ")}`, unattended: true };
  if (!isHeard(holder.instance, facts)) return undefined;
  const failed = resultsAt(facts.world.agents.get(holder.instance), address, checks).find(isFailing);
  return failed && { reason: `the check ${failed.check} fails at ${holder.instance}: ${failed.message}` };
}

function hasDeadRelay({ relay }: Guarded, facts: FailoverFacts): boolean {
  const { gateways } = facts.world;
  if (relay === undefined || gateways.size === 0) return false;
  return [...gateways.keys()].every((name) => answers(name, relay.private, facts) === false);
}

/** Where a failover may move the address, in order of preference. */
export function candidatesOf(guarded: Guarded, facts: FailoverFacts): readonly InstanceAddress[] {
  return hasDeadRelay(guarded, facts) ? [guarded.holder, ...guarded.standbys] : guarded.standbys;
}

/** Why the address can't move to the standby; undefined if it is healthy. */
export function obstacleAt(standby: InstanceAddress, guarded: Guarded, facts: FailoverFacts): string | undefined {
  const { instance } = standby;
  const { address, checks, hasGateways } = guarded;
  const { holder, fallback } = guarded;
  const isServing = instance === holder.instance || (fallback?.kind === "share" && instance === fallback.instance);
  if (facts.cordoned.has(instance) && !isServing) return `${instance} is cordoned`;
  if (!isHeard(instance, facts)) return `the agent of ${instance} does not report`;
  if (claimAt(instance, address, facts.world)?.cutOff) return `${instance} is cut off from the LAN`;
  const gateways = hasGateways ? witnessesOf(guarded, facts.world) : [];
  const deaf = gateways.find((name) => answers(name, standby.private, facts) === false);
  if (deaf !== undefined) return `${instance} does not answer ${deaf}`;
  if (guarded.isRouted && lacksBgpSession(instance, holder.instance, facts.world))
    return `${instance} has no BGP session`;
  const results = resultsAt(facts.world.agents.get(instance), address, checks);
  const open = checks.find((check) => !results.some((result) => result.check === check && !isFailing(result)));
  return open && `the check ${open} does not pass at ${instance}`;
}

/** What would keep the address from failing over; undefined if nothing would. */
export function troubleOf(guarded: Guarded, facts: FailoverFacts): Explanation | undefined {
  const { address, holder, standbys, loss } = guarded;
  if (guarded.isImplicit) return undefined;
  if (loss !== undefined) return { cause: "no-standby", text: `${address} has no healthy standby: ${loss}` };
  const obstacles = standbys.map((standby) => obstacleAt(standby, guarded, facts));
  if (obstacles.every((obstacle) => obstacle !== undefined)) {
    const why =
      obstacles.join("; ") ||
      `name one besides its holder, with a ${guarded.hasGateways ? "free " : ""}private address of its family`;
    return { cause: "no-standby", text: `${address} has no healthy standby: ${why}${splitRisk(guarded, facts)}` };
  }
  const heard = witnessesOf(guarded, facts.world).filter((name) => isHeard(name, facts));
  const blind = heard.find((name) => answers(name, holder.private, facts) !== true);
  if (blind === undefined) return undefined;
  const text = `${holder.private} does not answer echo requests of ${blind}, so baton can't tell whether ${address} must fail over: check the network, and allow ICMP between them`;
  return { cause: "failover-blocked", text };
}

/** A standby on a LAN that hears neither the holder nor a leader takes the address. */
function splitRisk({ isOnLan, holder, standbys }: Guarded, facts: FailoverFacts): string {
  const unheard = standbys.find(({ instance }) => !facts.cordoned.has(instance) && !isHeard(instance, facts));
  if (!isOnLan || unheard === undefined) return "";
  return `. If that agent runs, check the network between ${unheard.instance} and ${holder.instance}, because both may hold the address`;
}

function isHeard(name: string, { world, silentMs }: FailoverFacts): boolean {
  return (world.agents.get(name) ?? world.gateways.get(name))?.connected === true && silentMs(name) < unheardMs;
}

/** A witness may watch a thousand hosts, and is asked about each. */
const indexes = new WeakMap<readonly HostReport[], ReadonlyMap<IpAddress, boolean>>();

/** Undefined if the witness does not report, or the host has never answered it. */
function answers(witness: string, host: IpAddress, facts: FailoverFacts): boolean | undefined {
  const reports = (facts.world.agents.get(witness) ?? facts.world.gateways.get(witness))?.status.hosts;
  if (reports === undefined || !isHeard(witness, facts)) return undefined;
  const index = indexes.get(reports) ?? new Map(reports.map((report) => [report.host, report.answers]));
  indexes.set(reports, index);
  return index.get(host);
}
