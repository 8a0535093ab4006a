/** Converts the answer of StatusService. */

import { type ControlStatus, serviceRoles, serviceStates } from "../../../core/api/status.ts";
import type { GetStatusResponse } from "../../gen/baton/v1/status.ts";
import { brokenPathsFromProto } from "./reach-codec.ts";

export function controlStatusToProto(status: ControlStatus): GetStatusResponse {
  return {
    ...status,
    services: [...status.services],
    brokenPaths: [...(status.brokenPaths ?? [])],
    natsServers: [...status.natsServers],
    shards: status.shards.map((one) => ({ ...one, assigned: [...one.assigned], serving: [...one.serving] })),
    streams: status.streams.map((one) => ({ ...one, current: [...one.current], behind: [...one.behind] })),
    history: status.history && {
      sinceMs: BigInt(status.history.sinceMs),
      bytes: BigInt(status.history.bytes),
      bytesMax: BigInt(status.history.bytesMax),
    },
    authorityExpiresAtMs: BigInt(status.authorityExpiresAtMs),
    time: status.time && {
      nowMs: BigInt(status.time.nowMs),
      differences: status.time.differences.map(({ name, aheadMs }) => ({ name, aheadMs: BigInt(aheadMs) })),
    },
    lastAdoption: status.lastAdoption && { ...status.lastAdoption, atMs: BigInt(Math.round(status.lastAdoption.atMs)) },
  };
}

/** Leaves out services of a role that a later version has added. A state of a later version counts as not ready. */
export function controlStatusFromProto(message: GetStatusResponse): ControlStatus {
  const services = message.services.flatMap((one) => {
    const role = serviceRoles.find((known) => known === one.role);
    const state = serviceStates.find((known) => known === one.state) ?? "not-ready";
    return role === undefined ? [] : [{ ...one, role, state }];
  });
  const lastAdoption = message.lastAdoption && { ...message.lastAdoption, atMs: Number(message.lastAdoption.atMs) };
  const time = message.time && {
    nowMs: Number(message.time.nowMs),
    differences: message.time.differences.map(({ name, aheadMs }) => ({ name, aheadMs: Number(aheadMs) })),
  };
  const history = message.history && {
    sinceMs: Number(message.history.sinceMs),
    bytes: Number(message.history.bytes),
    bytesMax: Number(message.history.bytesMax),
  };
  const { brokenPaths, ...plain } = message;
  return {
    ...plain,
    ...(brokenPaths.length > 0 && { brokenPaths: brokenPathsFromProto(brokenPaths) }),
    services,
    time,
    history,
    lastAdoption,
    authorityExpiresAtMs: Number(message.authorityExpiresAtMs),
  };
}
