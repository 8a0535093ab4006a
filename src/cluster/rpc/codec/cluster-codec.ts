/** Converts the members and shards of ClusterService to and from protobuf messages. */

import type { Result } from "../../../core/api/result.ts";
import type { AddressShardsView, MemberView, ShardView } from "../../../core/api/views.ts";
import { shardsMax } from "../../../core/flow/events.ts";
import { bucketsMax } from "../../../core/flow/layout.ts";
import { readinessOf } from "../../../core/placement/candidate.ts";
import { replicaPhases } from "../../../core/placement/replica-phase.ts";
import {
  type AddressShards as AddressShardsMessage,
  type Member as MemberMessage,
  MemberState,
  type Shard as ShardMessage,
} from "../../gen/baton/v1/cluster.ts";
import { readEnum } from "./enums.ts";
import {
  decode,
  FieldFault,
  readAddress,
  readCount,
  readInteger,
  readList,
  readName,
  readOneOf,
  readText,
} from "./fields.ts";

import { layoutToProto, readOptionalLayout } from "./layout-codec.ts";

const rolesMax = 16;

const memberStates = {
  alive: MemberState.ALIVE,
  suspect: MemberState.SUSPECT,
  dead: MemberState.DEAD,
  left: MemberState.LEFT,
} as const;

const shardStates: readonly ShardView["state"][] = [...replicaPhases, "away"];

export function memberToProto(view: MemberView): MemberMessage {
  return {
    ...view,
    roles: [...view.roles],
    state: memberStates[view.state],
    hosting: view.hosting ?? "",
    loadUnknown: view.loadUnknown ?? false,
    instance: view.instance ?? "",
    shards: view.shards,
    lastMove: view.lastMove && { ...view.lastMove, atMs: BigInt(view.lastMove.atMs) },
  };
}

export function memberFromProto(message: MemberMessage): Result<MemberView, string> {
  return decode(() => {
    if (!(message.load >= 0 && message.load <= 1)) throw new FieldFault("load", "a number from 0 to 1", message.load);
    return {
      name: readName("name", message.name),
      roles: readList("roles", message.roles, rolesMax, (role, field) => readName(field, role)),
      address: readText("address", message.address),
      state: readEnum("state", memberStates, message.state),
      load: message.load,
      ...(message.loadUnknown && { loadUnknown: true }),
      ...(message.instance !== "" && { instance: readName("instance", message.instance) }),
      ...(message.hosting !== "" && { hosting: readinessOf(message.hosting) }),
      ...(message.shards && { shards: message.shards }),
      ...(message.lastMove && {
        lastMove: {
          atMs: readCount("last_move.at_ms", message.lastMove.atMs),
          text: readText("last_move.text", message.lastMove.text),
        },
      }),
    };
  });
}

export function shardToProto(view: ShardView): ShardMessage {
  const { standby, lag, flows, ...same } = view;
  return { ...same, standby: standby ?? "", lag: BigInt(lag), flows: BigInt(flows) };
}

export function addressShardsToProto({ address, layout, shards }: AddressShardsView): AddressShardsMessage {
  return { address, layout: layoutToProto(layout), shards: [...shards] };
}

export function addressShardsFromProto(message: AddressShardsMessage): Result<AddressShardsView, string> {
  return decode(() => ({
    address: readAddress("address", message.address),
    layout: readOptionalLayout("layout", message.layout),
    shards: readList("shards", message.shards, 2 * bucketsMax, (shard, field) =>
      readInteger(field, shard, 0, shardsMax - 1),
    ),
  }));
}

export function shardFromProto(message: ShardMessage): Result<ShardView, string> {
  return decode(() => ({
    shard: message.shard,
    primary: message.primary === "" ? "" : readName("primary", message.primary),
    ...(message.standby !== "" && { standby: readName("standby", message.standby) }),
    epoch: message.epoch,
    lag: readCount("lag", message.lag),
    flows: readCount("flows", message.flows),
    complete: message.complete,
    state: readOneOf("state", shardStates, message.state),
    pinned: message.pinned,
  }));
}
