/** Converts what nodes check and watch to and from protobuf messages. The readers throw a FieldFault. */

import type { Result } from "../../../core/api/result.ts";
import type { BarrierRequest, CheckRequest, WatchOrder } from "../../../core/node/state.ts";
import * as proto from "../../gen/baton/v1/node.ts";
import { nodesMax, requestsMax } from "../limits.ts";
import { readCheck } from "./check-codec.ts";
import { claimOrdersToProto, readClaimOrders } from "./claim-codec.ts";
import { clientWatchesToProto, readClientWatches } from "./client-codec.ts";
import { decode, readAddress, readId, readList } from "./fields.ts";
import { needsToProto, readNeeds } from "./reach-codec.ts";

export function checkRequestToProto({ private: privateAddress, ...request }: CheckRequest): proto.CheckRequest {
  return { ...request, privateAddress };
}

export function readCheckRequests(messages: readonly proto.CheckRequest[]): readonly CheckRequest[] {
  return readList("checks", messages, requestsMax, ({ check, address, privateAddress, onHost }, field) => ({
    check: readCheck(check, `${field}.check`),
    address: readAddress(`${field}.address`, address),
    private: readAddress(`${field}.private_address`, privateAddress),
    ...(onHost !== undefined && { onHost }),
  }));
}

export function readBarrierRequests(field: string, messages: readonly proto.MarkRequest[]): readonly BarrierRequest[] {
  return readList(field, messages, requestsMax, ({ id, address, snapshot }, at) => ({
    id: readId(`${at}.id`, id),
    address: readAddress(`${at}.address`, address),
    snapshot,
  }));
}

export function watchToProto(order: WatchOrder): proto.WatchOrder {
  const { hosts, checks, heartbeat, snapshots = [] } = order;
  return {
    hosts: [...hosts],
    checks: checks.map(checkRequestToProto),
    heartbeat,
    snapshots: [...snapshots],
    ...claimOrdersToProto(order),
    clientWatches: clientWatchesToProto(order.clientWatches),
    needs: needsToProto(order.needs),
  };
}

export function watchFromProto(message: proto.WatchOrder): Result<WatchOrder, string> {
  const { hosts, checks, heartbeat, snapshots } = message;
  return decode(() => ({
    hosts: readList("hosts", hosts, nodesMax, (text, field) => readAddress(field, text)),
    checks: readCheckRequests(checks),
    heartbeat,
    ...(snapshots.length > 0 && { snapshots: readBarrierRequests("snapshots", snapshots) }),
    ...readClaimOrders(message),
    ...readClientWatches(message.clientWatches),
    ...readNeeds(message.needs),
  }));
}

export function watchToBytes(order: WatchOrder): Uint8Array {
  return proto.WatchOrder.encode(watchToProto(order)).finish();
}

/** Throws if the bytes are no protobuf message. */
export function watchFromBytes(bytes: Uint8Array): Result<WatchOrder, string> {
  return watchFromProto(proto.WatchOrder.decode(bytes));
}
