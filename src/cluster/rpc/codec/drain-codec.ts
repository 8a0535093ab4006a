/** Converts what steers a drain, and what shows its progress, to and from protobuf messages. The readers throw a FieldFault. */

import { checksMax } from "../../../core/api/check.ts";
import {
  type FlowGroup,
  type FlowGroups,
  flowGroupsMax,
  type SideCounts,
  samplesMax,
} from "../../../core/api/drain.ts";
import type { Remap, RemapClients } from "../../../core/api/remap.ts";
import type { FlowSelection } from "../../../core/api/requests.ts";
import { formatPrefix } from "../../../core/flow/address.ts";
import { listenersMax } from "../../../core/flow/port.ts";
import type * as proto from "../../gen/baton/v1/remap.ts";
import { readCheckResult } from "./check-codec.ts";
import { readCount, readInteger, readList, readPrefix, readPresent, readText } from "./fields.ts";
import { readPorts, readServicePort } from "./port-codec.ts";

type Field = "checks" | "rampToPercent" | "sides" | "busy" | "estimate" | "samples";

export function drainToProto(remap: Remap): Pick<proto.Remap, Field> {
  const { checks = [], rampToPercent, sides, busy, estimate, samples = [] } = remap;
  return {
    checks: [...checks],
    rampToPercent,
    sides: sides && { source: sideToProto(sides.source), target: sideToProto(sides.target) },
    busy: busy && groupsToProto(busy),
    estimate: estimate && { endsAtMs: estimate.endsAtMs === undefined ? undefined : BigInt(estimate.endsAtMs) },
    samples: samples.map(({ atMs, remaining, newAtTarget }) => ({
      atMs: BigInt(atMs),
      remaining: BigInt(remaining),
      newAtTarget: BigInt(newAtTarget),
    })),
  };
}

export function readDrainFields(message: proto.Remap): Pick<Remap, Field> {
  const { checks, rampToPercent, sides, busy, estimate, samples } = message;
  const endsAtMs = estimate?.endsAtMs;
  return {
    ...(checks.length > 0 && { checks: readList("checks", checks, checksMax, readCheckResult) }),
    ...(rampToPercent !== undefined && { rampToPercent: readPercent("ramp_to_percent", rampToPercent) }),
    ...(sides && {
      sides: { source: readSide("sides.source", sides.source), target: readSide("sides.target", sides.target) },
    }),
    ...(busy && { busy: readGroups("busy", busy) }),
    ...(estimate && { estimate: endsAtMs === undefined ? {} : { endsAtMs: readCount("estimate", endsAtMs) } }),
    ...(samples.length > 0 && {
      samples: readList("samples", samples, samplesMax, (sample, field) => ({
        atMs: readCount(`${field}.at_ms`, sample.atMs),
        remaining: readCount(`${field}.remaining`, sample.remaining),
        newAtTarget: readCount(`${field}.new_at_target`, sample.newAtTarget),
      })),
    }),
  };
}

export function readPercent(field: string, value: number): number {
  return readInteger(field, value, 0, 100);
}

export function readFlowSelection({ client, ports }: { client: string; ports: string[] }): FlowSelection {
  return {
    ...(client !== "" && { client: formatPrefix(readPrefix("client", client)) }),
    ...(ports.length > 0 && { ports: readPorts("ports", ports) }),
  };
}

export function sideToProto({ accepted, refused, resets }: SideCounts): proto.SideCounts {
  return { accepted: BigInt(accepted), refused: BigInt(refused), resets: BigInt(resets) };
}

export function readSide(field: string, message: proto.SideCounts | undefined): SideCounts {
  const { accepted, refused, resets } = readPresent(field, message);
  return {
    accepted: readCount(`${field}.accepted`, accepted),
    refused: readCount(`${field}.refused`, refused),
    resets: readCount(`${field}.resets`, resets),
  };
}

export function groupsToProto({ ports, networks, ages }: FlowGroups): proto.FlowGroups {
  const write = (groups: readonly FlowGroup[]) => groups.map(({ name, flows }) => ({ name, flows: BigInt(flows) }));
  return { ports: write(ports), networks: write(networks), ages: write(ages) };
}

export function readGroups(field: string, message: proto.FlowGroups | undefined): FlowGroups {
  const read = (list: keyof FlowGroups): FlowGroup[] =>
    readList(`${field}.${list}`, readPresent(field, message)[list], flowGroupsMax, ({ name, flows }, at) => ({
      name: readText(`${at}.name`, name),
      flows: readCount(`${at}.flows`, flows),
    }));
  return { ports: read("ports"), networks: read("networks"), ages: read("ages") };
}

export function remapClientsToProto({ reached, firstServedAtMs, unserved = [] }: RemapClients): proto.RemapClients {
  const atMs = firstServedAtMs === undefined ? undefined : BigInt(firstServedAtMs);
  return { reached, firstServedAtMs: atMs, unserved: [...unserved] };
}

export function readRemapClients({ reached, firstServedAtMs: atMs, unserved }: proto.RemapClients): RemapClients {
  return {
    reached,
    ...(atMs !== undefined && { firstServedAtMs: readCount("clients.first_served_at_ms", atMs) }),
    ...(unserved.length > 0 && { unserved: readList("clients.unserved", unserved, listenersMax, readServicePort) }),
  };
}
