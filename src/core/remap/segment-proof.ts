/**
 * Proves before the flip that the target of a LAN address is on the clients' segment (SPEC X12).
 *
 * The target asks for the address, and the source must answer from the clients' device. Silence does not show which of the
 * two hosts is off that segment. So both then ask their neighbours, and the remap aborts if only the source reaches them.
 */

import type { BatonError } from "../api/error.ts";
import type { IpAddress } from "../flow/address.ts";
import { devicesInNetworkOf } from "../node/devices.ts";
import { entriesWith, entryWith } from "../node/entries.ts";
import { type SegmentReport, type SegmentRequest, segmentNeighboursMax } from "../node/segment.ts";
import type { AddressRemaps } from "./address-remaps.ts";
import type { RemapRecord, RemapState, Wait } from "./record.ts";
import { amend } from "./transition.ts";
import { agentWait, type View } from "./waits.ts";
import type { World } from "./world.ts";

export interface SegmentVerdict {
  readonly waits: readonly Wait[];
  readonly failure?: BatonError;
  /** Why the remap goes on although the source has not answered. */
  readonly remark?: string;
}

const passed: SegmentVerdict = { waits: [] };

/** Outweighs all ports that a host can lack. */
export const offNetworkShortfall = 2 ** 32;

/** Whether the holder has a device in the network of a LAN address, and the instance has none. */
export function lacksNetwork(address: IpAddress, instance: string, holder: string, { agents }: World): boolean {
  const isInNetwork = (name: string): boolean | undefined => {
    const devices = agents.get(name)?.hello?.devices;
    const others = devices?.map((one) => ({
      ...one,
      addresses: one.addresses.filter((own) => own.address !== address),
    }));
    return others && devicesInNetworkOf(address, others).length > 0;
  };
  return isInNetwork(holder) === true && isInNetwork(instance) === false;
}

/** Adds to the judge's shortfall, so that baton chooses such a host last. It may still be on the segment. */
export function networkShortfall(address: IpAddress, instance: string, holder: string, world: World): number {
  return lacksNetwork(address, instance, holder, world) ? offNetworkShortfall : 0;
}

/** After an unattended failover the source may be dead, or the target has the address already. */
function needsProof({ edge, policy, failover }: RemapRecord): boolean {
  return edge?.name === "lan" && !policy.skipSegmentProof && !policy.skipChecks && failover?.unattended !== true;
}

export function segmentRequests(name: string, { pending }: AddressRemaps): SegmentRequest[] {
  if (pending?.record.phase.kind !== "preparing" || !needsProof(pending.record)) return [];
  const { id, address, source, sourcePrivate, target, targetPrivate } = pending.record;
  const neighbours = pending.live.segmentNeighbours;
  if (name === target) return [{ id, address, hostAddress: targetPrivate, ...(neighbours && { neighbours }) }];
  return name === source && neighbours ? [{ id, address, hostAddress: sourcePrivate, neighbours: [] }] : [];
}

/** Has the hosts ask their neighbours once the target has asked in vain. The target also asks those that answer the source. */
export function noteSegment<S extends RemapState>(state: S, view: View): S {
  if (!needsProof(state.record) || !canAnswer(state.record, view)) return state;
  const { source, target } = state.record;
  const atTarget = reportAt(target, state, view)?.report;
  const isDoubted = atTarget?.isComplete === true && !hearsSource(atTarget, state.record, view);
  const known = state.live.segmentNeighbours;
  if (known === undefined && !isDoubted) return state;
  const heard = reportAt(source, state, view)?.report?.answers.map(({ address }) => address) ?? [];
  const segmentNeighbours: readonly IpAddress[] = [...new Set([...(known ?? []), ...heard])].slice(
    0,
    segmentNeighboursMax,
  );
  return segmentNeighbours.length === known?.length ? state : amend(state, { segmentNeighbours });
}

/** Call {@link noteSegment} first. */
export function judgeSegment(state: RemapState, view: View): SegmentVerdict {
  const { record } = state;
  if (!needsProof(record) || !canAnswer(record, view)) return passed;
  const { address, source, target } = record;
  const waitFor = (name: string): SegmentVerdict => ({
    waits: agentWait(view, name, `to ask its LAN for ${address}`, () => false),
  });
  const ofTarget = reportAt(target, state, view);
  if (ofTarget === undefined) return waitFor(target);
  const { report } = ofTarget;
  if (report === undefined || hearsSource(report, record, view)) return passed;
  const ofSource = state.live.segmentNeighbours && reportAt(source, state, view);
  const common = ofSource?.report?.answers.find((one) =>
    report.answers.some((own) => own.address === one.address && own.linkAddress === one.linkAddress),
  );
  const silent = `${source} did not answer when ${target} asked for ${address} on ${report.device}`;
  if (common !== undefined) return { waits: [], remark: `${silent}, but both hosts reach ${common.address}` };
  if (!report.isComplete) return waitFor(target);
  if (ofSource === undefined || ofSource.report?.isComplete === false) return waitFor(source);
  const evidence = evidenceAgainst(report, ofSource.report, record, view.remaps);
  if (evidence === undefined)
    return { waits: [], remark: `${silent}, and may be cut off itself: nothing proves that clients reach ${target}` };
  const option = record.needsServersExcept === undefined ? "--skip-segment-proof" : "--ignore segment-proof";
  const remedy = `Check the cable, the VLAN and the subnet of that interface. To move the address anyway, add ${option}`;
  const message = `${target} is not on the clients' segment: ${silent}, and ${evidence}. ${remedy}`;
  return { waits: [], failure: { code: "NODE_FAILED", message } };
}

/** What shows that the target is the host that is off the segment; undefined if the source may be that host. */
function evidenceAgainst(
  atTarget: SegmentReport,
  atSource: SegmentReport | undefined,
  record: RemapRecord,
  { flipped: [last] }: AddressRemaps,
): string | undefined {
  const { source, target } = record;
  if (atSource === undefined)
    return atTarget.router !== undefined && atTarget.answers.length === 0
      ? `neither did ${atTarget.router}`
      : undefined;
  const [first] = atSource.answers;
  const hasLostRouter = atSource.router !== undefined && !hearsRouter(atSource) && hearsRouter(atTarget);
  // Both hosts may have neighbours, each on its own segment. The clients are on the one where they were served last.
  const undoesBadMove =
    last?.record.source === target && last.record.clients?.reached === false && hearsRouter(atTarget);
  if (first === undefined || hasLostRouter || undoesBadMove) return undefined;
  return `only ${source} reaches ${first.address} (${first.linkAddress})`;
}

function hearsRouter({ router, answers }: SegmentReport): boolean {
  return answers.some(({ address }) => address === router);
}

/** Nothing is known about a source without an agent. One that has given the address up answers nobody. */
function canAnswer({ source, address }: RemapRecord, { world }: View): boolean {
  const agent = world.agents.get(source);
  return agent?.connected === true && !entriesWith(agent.status.claims, "address", address).some(({ holds }) => !holds);
}

/**
 * Linux answers for an address on each of its devices, so only the link-layer address of the clients' device counts.
 * A network that checks source addresses may answer in the source's place.
 */
function hearsSource(
  { answers }: SegmentReport,
  { source, address, sourcePrivate, edge }: RemapRecord,
  view: View,
): boolean {
  const all = view.world.agents.get(source)?.hello?.devices ?? [];
  const inNetwork = devicesInNetworkOf(address, all);
  const devices = inNetwork.length > 0 ? inNetwork : devicesInNetworkOf(sourcePrivate, all);
  return answers.some(
    (answer) =>
      devices.some(({ linkAddress }) => linkAddress === answer.linkAddress) ||
      (edge?.tunnel === true && answer.address === address),
  );
}

/** Undefined until the agent has applied the present request. No `report`: its version or its device can't ask. */
function reportAt(
  name: string,
  state: RemapState,
  { world, remaps }: View,
): { readonly report: SegmentReport | undefined } | undefined {
  const { id } = state.record;
  const agent = world.agents.get(name);
  const [wanted] = segmentRequests(name, { ...remaps, pending: state });
  const applied = entryWith(agent?.applied?.segments, "id", id);
  // The list of neighbours only grows.
  if (!wanted || !applied || applied.neighbours?.length !== wanted.neighbours?.length) return undefined;
  return { report: entryWith(agent?.status.segments, "id", id) };
}
