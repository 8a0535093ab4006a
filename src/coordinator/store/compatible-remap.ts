/**
 * The form of a remap's record that coordinators of version 0.1.0 can read. They refuse the whole store if one record
 * has a field or value that they don't know.
 *
 * They can carry out a remap without its policy for UDP and without client affinity, so these are always left out. What
 * they can't carry out stays for as long as it has an effect, so that they refuse it.
 */
import type { OwnerLink, RemapRecord } from "../../core/remap/record.ts";

export function compatibleRemap(record: RemapRecord): RemapRecord {
  const { udp: _udp, clientAffinityMs: _affinity, ...policy } = record.policy;
  if (record.phase.kind !== "completed" && record.phase.kind !== "aborted") return { ...record, policy };
  const channel = policy.channel === "ssh" ? "auto" : policy.channel;
  const owners = record.owners.filter(({ kind }) => kind !== "ssh").map(withoutTunnelEnds);
  const { edge: _edge, adopts: _adopts, callsAnswered: _answered, ...rest } = record;
  return { ...rest, policy: { ...policy, channel }, owners };
}

function withoutTunnelEnds(owner: OwnerLink): OwnerLink {
  const { ownerKey: _ownerKey, targetKey: _targetKey, ownerEndpoint: _owner, targetEndpoint: _target, ...rest } = owner;
  return rest;
}
