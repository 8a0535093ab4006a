/** Why a host is not free of its floating addresses, who keeps it busy, and when that may end. */
import type { DrainEstimate, DrainSample, FlowGroups } from "../../core/api/drain.ts";
import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import { FlowSummary } from "../../core/flow/flow-summary.ts";
import { estimateEnd, withSample } from "../../core/remap/drain-estimate.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { type Census, type Connections, countOf } from "../census.ts";
import { flowsOf } from "./flows.ts";

/** Why an address keeps this host busy. */
export type Busy = { address: IpAddress; holdsHere: boolean; tcp: number; udp: number; stillAddressed: boolean };

export interface Progress {
  /** Empty if the host is free. */
  readonly busy: readonly Busy[];
  /** The connections of the addresses that have moved away. The other fields are about these. */
  readonly draining: ReadonlyMap<IpAddress, Connections>;
  readonly remaining: number;
  /** The largest count so far. */
  readonly most: number;
  readonly groups: FlowGroups;
  readonly estimate: DrainEstimate | undefined;
  readonly samples: readonly DrainSample[];
}

/** @param nowMs milliseconds since the Unix epoch */
export function lookAtDrain(
  census: Census,
  addresses: readonly FloatingAddress[],
  nowMs: number,
  before?: Progress,
): Progress {
  // Before the count, which would otherwise lack the connections that the host has accepted last.
  const bypassed = census.bypassed(addresses, "sure");
  const held = addresses.flatMap((each) =>
    census.holds(each.address) && !bypassed.includes(each) ? each.address : [],
  );
  const all = [...census.connections(addresses)];
  const busy = all
    .map(([address, own]) => ({
      address,
      holdsHere: held.includes(address),
      tcp: countOf(own) - own.udp.length,
      udp: own.udp.length,
      stillAddressed: census.addressesIn(familyOf(address), "strays")?.has(address) === true,
    }))
    .filter(({ holdsHere, tcp, udp, stillAddressed }) => holdsHere || tcp + udp > 0 || stillAddressed);
  const draining = new Map(all.filter(([address]) => !held.includes(address)));
  const remaining = [...draining.values()].reduce((sum, own) => sum + countOf(own), 0);
  const sample = { atMs: nowMs, remaining, newAtTarget: 0 };
  const same = before?.draining.size === draining.size ? before : undefined;
  const samples = same === undefined ? [sample] : withSample(same.samples, sample);
  const estimate = remaining > 0 ? estimateEnd(samples, nowMs) : undefined;
  const most = Math.max(same?.most ?? 0, remaining);
  return { busy, draining, remaining, most, groups: groupsOf(draining), estimate, samples };
}

export function groupsOf(connections: ReadonlyMap<IpAddress, Connections>): FlowGroups {
  const summary = new FlowSummary(0);
  for (const [address, own] of connections)
    for (const { key } of flowsOf(address, own)) summary.add({ key, openedAtMs: 0 });
  return { ...summary.groups(), ages: [] };
}
