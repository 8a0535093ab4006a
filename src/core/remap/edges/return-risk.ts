/**
 * Warns of a return to an instance that still drains. A firewall in front of that instance has missed the packets that have
 * passed the holder. If it tracks a TCP connection and checks its window, it drops the next ones.
 */

import { flowGroupsMax } from "../../api/drain.ts";
import { type AddressEdge, hasDriver } from "../../api/edge.ts";
import { type Port, parsePort, partsOfPort } from "../../flow/port.ts";
import { drainingOwners, remapsInForce } from "../address-remaps.ts";
import type { Proposal } from "../proposal.ts";
import type { RemapLive } from "../record.ts";
import { isUntracked, surveyOf } from "./survey.ts";

const allPorts = [1, 65_535] as const;
const namedPortsMax = 5;

/** Only a network that needs a tunnel filters each machine's packets. */
export function returnRemarks(edge: AddressEdge, { target, remaps, holdings }: Proposal): string[] {
  if (edge.tunnel !== true) return [];
  const link = remapsInForce(remaps)
    .flatMap((state) => drainingOwners(remaps, state))
    .find(({ owner }) => owner === target);
  if (link === undefined) return [];
  const survey = hasDriver(edge) ? holdings.surveyAt(edge.name) : surveyOf();
  const { ownerPrivate: own } = link;
  const tracked = tcpPortsOf(remaps.flipped.find(({ record }) => record.id === link.remap)?.live)?.filter((port) => {
    const { number } = partsOfPort(port);
    return !isUntracked(own, [number, number], survey);
  });
  if (tracked?.length === 0 || isUntracked(own, allPorts, survey)) return [];
  const where = tracked === undefined ? "" : ` at ${tracked.slice(0, namedPortsMax).join(", ")}`;
  return [
    `${target} still drains, and its connections${where} hang if the provider's firewall tracks them and checks TCP windows: let the drain end first, or test the network with  baton rehearse --return`,
  ];
}

/** Of the connections that a drain has left. Undefined if they are not all known. */
function tcpPortsOf(live: RemapLive | undefined): Port[] | undefined {
  if (live?.samples !== undefined && live.flows.remaining === 0) return [];
  const groups = live?.busy?.ports ?? [];
  if (groups.length === 0 || groups.length >= flowGroupsMax) return undefined;
  return groups.flatMap(({ name }) => parsePort(name) ?? []).filter((port) => partsOfPort(port).protocol === "tcp");
}
