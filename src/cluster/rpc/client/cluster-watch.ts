/** The client's side of WatchCluster. */
import type { ClusterChange } from "../../../core/api/cluster-change.ts";
import { InventoryServiceClient } from "../../gen/baton/v1/inventory.ts";
import { type ClusterChange as Message, WatchServiceClient } from "../../gen/baton/v1/watch.ts";
import { changeFromProto } from "../codec/watch-codec.ts";
import { type CallOptions, isUnknownCall, type LeaderCalls, valid } from "./leader-calls.ts";

type Changes = AsyncGenerator<ClusterChange, void, undefined>;

/** Messages of one change: about 256 MiB. */
const partsMax = 4_096;

export async function* watchCluster(calls: LeaderCalls, options?: CallOptions): Changes {
  const terms = { signal: calls.bounded(options) };
  for (let isLeaderKnown = false; ; isLeaderKnown = true) {
    try {
      for await (const change of joinedChanges(calls, terms)) {
        isLeaderKnown = false;
        yield change;
      }
    } catch (error) {
      if (isLeaderKnown || !isUnknownCall(error)) throw error;
    }
    // A follower of an earlier version names the leader only in answer to a call that it knows.
    await calls.ask(InventoryServiceClient, "listGateways", {}, terms);
  }
}

/** Drops a change whose stream breaks before its last message. */
async function* joinedChanges(calls: LeaderCalls, options: CallOptions): Changes {
  const parts: Message[] = [];
  let isFirst = false;
  const terms = { ...options, resumable: true, hasHeartbeats: true };
  for await (const message of calls.stream(WatchServiceClient, "watchCluster", {}, terms)) {
    if (message.first) {
      parts.length = 0;
      isFirst = true;
    } else if (parts.push(message) > partsMax) throw new Error(`a change has more than ${partsMax} messages`);
    else if (!message.more) {
      yield { ...valid(changeFromProto(parts.splice(0))), ...(isFirst && { isFirst }) };
      isFirst = false;
    }
  }
}
