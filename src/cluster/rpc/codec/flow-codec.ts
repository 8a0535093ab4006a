/**
 * Converts flows, flow keys, assignments and tracker answers to and from the messages of flow.proto and tracker.proto.
 */

import type { IpAddress } from "../../../core/flow/address.ts";
import type { FlowAnswer } from "../../../core/flow/answer.ts";
import { shardsMax } from "../../../core/flow/events.ts";
import { directed, type Flow, type FlowKey } from "../../../core/flow/flow.ts";
import { layoutsMax } from "../../../core/flow/layout.ts";
import type { ShardPosition } from "../../../core/node/state.ts";
import type { Assignment, ShardHolders, TrackerMember } from "../../../core/placement/assignment.ts";
import { parseEndpoint } from "../../../runtime/endpoint.ts";
import type { FlowKey as FlowKeyMessage, Flow as FlowMessage } from "../../gen/baton/v1/flow.ts";
import type {
  Assignment as AssignmentMessage,
  FlowAnswer as FlowAnswerMessage,
  PackedFlows,
  ShardPosition as ShardPositionMessage,
  TrackerEndpoint,
} from "../../gen/baton/v1/tracker.ts";
import { positionsMax } from "../limits.ts";
import { readEnum } from "./enums.ts";
import { FieldFault, readAddress, readCount, readInteger, readList, readName, readPresent } from "./fields.ts";
import {
  AddressIndex,
  columnsFromRows,
  directionNumber,
  directionsByNumber,
  protocolNumbers,
  rowsFromColumns,
  stateNumbers,
} from "./flow-columns.ts";
import { layoutMapToProto, readLayoutMap } from "./layout-codec.ts";

const portMax = 65_535;

export function flowKeyToProto(key: FlowKey): FlowKeyMessage {
  return { ...key, protocol: protocolNumbers[key.protocol] };
}

export function readFlowKey(field: string, message: FlowKeyMessage): FlowKey {
  return {
    address: readAddress(`${field}.address`, message.address),
    protocol: readEnum(`${field}.protocol`, protocolNumbers, message.protocol),
    peer: readAddress(`${field}.peer`, message.peer),
    peerPort: readInteger(`${field}.peer_port`, message.peerPort, 0, portMax),
    port: readInteger(`${field}.port`, message.port, 0, portMax),
  };
}

export function flowToProto(flow: Flow): FlowMessage {
  return {
    key: flowKeyToProto(flow.key),
    owner: flow.owner,
    via: flow.via ?? "",
    state: stateNumbers[flow.state],
    openedAtMs: BigInt(flow.openedAtMs),
    generation: flow.generation,
    direction: directionNumber(flow.direction),
  };
}

export function readFlow(field: string, message: FlowMessage): Flow {
  const flow: Flow = {
    key: readFlowKey(`${field}.key`, readPresent(`${field}.key`, message.key)),
    owner: readName(`${field}.owner`, message.owner),
    state: readEnum(`${field}.state`, stateNumbers, message.state),
    openedAtMs: readCount(`${field}.opened_at_ms`, message.openedAtMs),
    generation: message.generation,
  };
  directed(flow, directionsByNumber[message.direction]);
  return message.via === "" ? flow : { ...flow, via: readName(`${field}.via`, message.via) };
}

/**
 * Packs flows of one address and owner. Undefined if that would change one of them, because columns have only 32 bits for
 * its age and its generation.
 */
export function packFlows(flows: readonly Flow[]): PackedFlows | undefined {
  const { flows: columns, baseMs } = columnsFromRows(flows, new AddressIndex());
  const fits = flows.every(({ openedAtMs, generation }) => baseMs - openedAtMs < 2 ** 32 && generation < 2 ** 32);
  return fits ? { flows: columns, baseMs: BigInt(baseMs), via: flows[0]?.via ?? "" } : undefined;
}

export function readPackedFlows(field: string, message: PackedFlows, address: IpAddress, owner: string): Flow[] {
  const via = message.via === "" ? undefined : readName(`${field}.via`, message.via);
  const rows = rowsFromColumns(`${field}.flows`, message.flows, message.baseMs, [address]);
  return Array.from(rows, ({ key, state, openedAtMs, generation, direction }) =>
    directed<Flow>(
      via === undefined
        ? { key, owner, state, openedAtMs, generation }
        : { key, owner, via, state, openedAtMs, generation },
      direction,
    ),
  );
}

export function positionsToProto(positions: readonly ShardPosition[]): ShardPositionMessage[] {
  return positions.map(({ shard, sequence }) => ({ shard, sequence }));
}

export function readPositions(field: string, messages: readonly ShardPositionMessage[]): ShardPosition[] {
  return readList(field, messages, positionsMax, ({ shard, sequence }, item) => ({
    shard: readInteger(`${item}.shard`, shard, 0, shardsMax - 1),
    sequence,
  }));
}

/** The position of a watch, and the change log that it belongs to. */
export interface WatchPosition extends ShardPosition {
  /** Absent: the position belongs to no change log, so a watch can't resume from it. */
  readonly history?: bigint;
}

export function watchPositionsToProto(positions: readonly WatchPosition[]): ShardPositionMessage[] {
  return positions.map(({ shard, sequence, history }) => ({ shard, sequence, history }));
}

export function readWatchPositions(field: string, messages: readonly ShardPositionMessage[]): WatchPosition[] {
  return readPositions(field, messages).map((position, index) => {
    const history = messages[index]?.history;
    return history === undefined ? position : { ...position, history };
  });
}

export function answerToProto(answer: FlowAnswer): FlowAnswerMessage {
  switch (answer.kind) {
    case "owned":
      return { answer: { $case: "owned", value: flowToProto(answer.flow) } };
    case "closed": {
      const { owner, appliedSequence } = answer;
      return { answer: { $case: "closed", value: { owner, appliedSequence } } };
    }
    case "absent":
      return { answer: { $case: "absent", value: { appliedSequence: answer.appliedSequence } } };
    case "unknown":
      return { answer: { $case: "unknown", value: { reason: answer.reason } } };
  }
}

export function assignmentToProto({ epoch, holders, layouts }: Assignment): AssignmentMessage {
  const assignments = holders.map(({ primary, standby, pinned = false }, shard) => ({
    shard,
    primary,
    standby,
    pinned,
  }));
  return { epoch, shards: holders.length, assignments, layouts: layoutMapToProto(layouts) };
}

export function readAssignment(message: AssignmentMessage): Assignment {
  const shards = readInteger("shards", message.shards, 1, shardsMax);
  if (message.assignments.length !== shards)
    throw new FieldFault("assignments", `${shards} entries`, `${message.assignments.length} entries`);
  const holders = message.assignments.map((entry, index): ShardHolders => {
    const field = `assignments[${index}]`;
    readInteger(`${field}.shard`, entry.shard, index, index);
    const primary = readTracker(`${field}.primary`, readPresent(`${field}.primary`, entry.primary));
    const pinned = entry.pinned ? { pinned: true as const } : {};
    return entry.standby === undefined
      ? { primary, ...pinned }
      : { primary, standby: readTracker(`${field}.standby`, entry.standby), ...pinned };
  });
  const layouts = readLayoutMap("layouts", message.layouts, layoutsMax);
  return layouts.size === 0 ? { epoch: message.epoch, holders } : { epoch: message.epoch, holders, layouts };
}

export function readTracker(field: string, { name, endpoint }: TrackerEndpoint): TrackerMember {
  if (parseEndpoint(endpoint) === undefined)
    throw new FieldFault(`${field}.endpoint`, "host:port or unix:PATH", endpoint);
  return { name: readName(`${field}.name`, name), endpoint };
}
