/**
 * Flows for benchmarks of trackers: generated from their number, and encoded in the messages that agents would send.
 */

import { encodeFlowEventBatch } from "../../../src/cluster/rpc/codec/flow-event-codec.ts";
import { ipAddressFromBytes } from "../../../src/core/flow/address.ts";
import type { FlowEventBatch } from "../../../src/core/flow/events.ts";
import type { LiveFlow } from "../../../src/core/flow/flow.ts";
import { shardOf } from "../../../src/core/flow/shard.ts";

/** Default number of shards of a cluster. */
export const shards = 32;
/** Each instance has one public address, so most shards have flows. */
export const instances = 64;
/** Number of flows in a page of an agent's snapshot. */
export const rowsPerMessage = 500;

const openedAtMs = 1_700_000_000_000;
const portsMin = 1_024;
/** Odd, so that multiplying by it modulo 2³² gives each flow a different peer. */
const spread = 0x9e37_79b1;

export interface Message {
  readonly shard: number;
  readonly instance: number;
  readonly data: Uint8Array;
}

export function flowAt(index: number): LiveFlow {
  const instance = index % instances;
  const peer = Math.imul(index + 1, spread) >>> 0;
  return {
    key: {
      address: ipAddressFromBytes(Uint8Array.of(203, 0, 113, 1 + instance)),
      protocol: "tcp",
      peer: ipAddressFromBytes(Uint8Array.of(peer >>> 24, peer >>> 16, peer >>> 8, peer)),
      peerPort: portsMin + (index % (0x1_0000 - portsMin)),
      port: 443,
    },
    owner: `vm-${String(instance).padStart(3, "0")}`,
    state: "open",
    openedAtMs: openedAtMs + index,
    generation: 1n,
  };
}

/** Messages of all instances in turn, so that a shard's messages alternate between its instances. */
export function* messagesOf(flows: number): Generator<Message> {
  const perInstance = Math.ceil(flows / instances);
  for (let first = 0; first < perInstance; first += rowsPerMessage)
    for (let instance = 0; instance < instances; instance++) {
      const last = Math.min(first + rowsPerMessage, perInstance);
      const rows: LiveFlow[] = [];
      for (let n = first; n < last && n * instances + instance < flows; n++)
        rows.push(flowAt(n * instances + instance));
      const [flow] = rows;
      if (flow === undefined) continue;
      const batch: FlowEventBatch = {
        instance: flow.owner,
        boot: "b0".repeat(16),
        shard: shardOf(flow.key.address, shards),
        sequence: BigInt(first / rowsPerMessage + 1),
        body: { kind: "changes", rows, coalesced: [] },
      };
      yield { shard: batch.shard, instance, data: encodeFlowEventBatch(batch) };
    }
}
