/** Why a host is not free of its floating addresses, who keeps it busy, and when that may end. */
import type { DrainEstimate, DrainSample, FlowGroups } from "../../core/api/drain.ts";
import { allUses, type Use } from "../../core/api/use.ts";
import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import { largestGroups } from "../../core/flow/flow-summary.ts";
import { estimateEnd, withSample } from "../../core/remap/drain-estimate.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import type { CountReader } from "../counting/count-reader.ts";
import { type Counts, sumOf } from "../counting/counts-file.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";

/** Why an address keeps this host busy. */
export type Busy = { address: IpAddress; holdsHere: boolean; tcp: number; udp: number; stillAddressed: boolean };

export interface Progress {
  /** Empty if the host is free. */
  readonly busy: readonly Busy[];
  /** The connections of the addresses that have moved away. The other fields are about these. */
  readonly draining: Counts;
  /** The addresses whose counts come from a listing in this look. */
  readonly listed: readonly IpAddress[];
  readonly remaining: number;
  /** The largest count so far. */
  readonly most: number;
  readonly groups: FlowGroups;
  readonly estimate: DrainEstimate | undefined;
  readonly samples: readonly DrainSample[];
}

/** @param nowMs milliseconds since the Unix epoch */
export function lookAtDrain(
  kernelReader: FloatingKernelReader,
  reader: CountReader,
  addresses: readonly FloatingAddress[],
  nowMs: number,
  before?: Progress,
): Progress {
  // The held addresses are read before the count. Otherwise the count could lack the connections that the host accepted just before
  // a move.
  const bypassed = kernelReader.bypassed(addresses, "sure");
  const held = addresses.flatMap((each) =>
    kernelReader.holds(each.address) && !bypassed.includes(each) ? each.address : [],
  );
  const { counts, listed } = reader.read(kernelReader, addresses);
  const all = [...counts];
  const busy = all
    .map(([address, own]) => ({
      address,
      holdsHere: held.includes(address),
      tcp: own.tcp,
      udp: own.udp,
      stillAddressed: kernelReader.addressesIn(familyOf(address), "strays")?.has(address) === true,
    }))
    .filter(({ holdsHere, tcp, udp, stillAddressed }) => holdsHere || tcp + udp > 0 || stillAddressed);
  const draining = new Map(all.filter(([address]) => !held.includes(address)));
  const remaining = sumOf(draining);
  const sample = { atMs: nowMs, remaining, newAtTarget: 0 };
  const same = before?.draining.size === draining.size ? before : undefined;
  const samples = same === undefined ? [sample] : withSample(same.samples, sample);
  const estimate = remaining > 0 ? estimateEnd(samples, nowMs) : undefined;
  const most = Math.max(same?.most ?? 0, remaining);
  return { busy, draining, listed, remaining, most, groups: groupsOf(draining), estimate, samples };
}

export function usesOfHost(instance: string, busy: readonly Busy[]): Use[] {
  const floating = busy.map(({ address, holdsHere, tcp, udp, stillAddressed }) => ({
    address,
    hosts: [{ instance, holds: holdsHere, connectionsLeft: tcp + udp, stillAddressed }],
  }));
  return allUses({ addresses: [], remaps: [], floating });
}

function groupsOf(counts: Counts): FlowGroups {
  const all = Array.from(counts.values(), ({ groups }) => groups);
  return largestGroups({ ports: all.flatMap(({ ports }) => ports), networks: all.flatMap(({ networks }) => networks) });
}
