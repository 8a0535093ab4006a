/** Remaps that the leader has forgotten, and that only the stream has. */

import { beforeEach, expect, test } from "vitest";
import type { CoordinatorApi } from "../../../src/cluster/rpc/server/coordinator-server.ts";
import { Refusal } from "../../../src/cluster/rpc/server/handler.ts";
import { remapStreamName, remapSubject } from "../../../src/coordinator/events/remap-feed.ts";
import { ClusterCalls, type ClusterCallsOptions } from "../../../src/coordinator/requests/cluster-calls.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { remapToText } from "../../../src/core/api/remap-json.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { MemoryBus } from "../../support/memory-bus.ts";
import { freshRemap } from "../cluster/rpc/remap-samples.ts";

const signal = new AbortController().signal;
const error = { code: "UNKNOWN_REMAP", message: "there is no such remap" } as const;
const old: Remap = {
  ...freshRemap,
  phase: "completed",
  outcome: "completed",
  waitingFor: [],
  policy: { ...freshRemap.policy, udp: { flows: "move", exceptPorts: [443], idleMs: 7_000 } },
  channel: { kind: "direct", mtu: 1500, provenMtu: 1500, fastPathObstacle: "" },
};
let bus: MemoryBus;
let api: CoordinatorApi;

beforeEach(async () => {
  bus = new MemoryBus();
  const limits = { maxAgeMs: 1_000, maxBytes: 100_000, duplicateWindowMs: 1_000, replicas: 1 };
  await bus.ensureStream({ name: remapStreamName, subjects: [remapSubject(">")], ...limits }, signal);
  await bus.publish(remapSubject(old.id), Buffer.from(remapToText(old)), { messageId: "1", signal });
  const coordinator = {
    leader: { cluster: { remaps: new Map() } },
    getRemap: async () => ({ ok: false, error }),
    orderRemap: async () => ({ ok: false, error }),
  };
  api = new ClusterCalls({ coordinator, bus, clock: systemClock } as unknown as ClusterCallsOptions).api();
});

test("the history lists a remap with its UDP policy and its fast path", async () => {
  const query = { address: undefined, openOnly: false, pageSize: 10, pageToken: "history" };
  expect(await api.listRemaps(query, signal)).toEqual({ ok: true, value: { items: [old], nextPageToken: "" } });
});

test("a page token that no answer has given is refused", async () => {
  const query = { address: undefined, openOnly: false, pageSize: 10, pageToken: "junk" };
  expect(await api.listRemaps(query, signal)).toMatchObject({ error: { code: "INVALID_ARGUMENT" } });
});

test("a remap of the history can be shown and watched", async () => {
  expect(await api.getRemap(old.id)).toEqual({ ok: true, value: old });
  expect(await Array.fromAsync(api.watchRemap(old.id, signal))).toEqual([old]);
});

test.each(["abort", "cut", "release"] as const)("%s of a remap of the history says that it has ended", async (kind) => {
  const message = `${kind} is not possible while the remap is completed: it has ended`;
  expect(await api.orderRemap(old.id, { kind }, "test")).toEqual({
    ok: false,
    error: { code: "WRONG_PHASE", message },
  });
});

test.each(["other", "*", ">"])("the id %s, which the history does not have, is unknown", async (id) => {
  expect(await api.getRemap(id)).toEqual({ ok: false, error });
  expect(await api.orderRemap(id, { kind: "abort" }, "test")).toEqual({ ok: false, error });
  await expect(Array.fromAsync(api.watchRemap(id, signal))).rejects.toBeInstanceOf(Refusal);
});

test("an id is not called unknown if the history can't be read", async () => {
  bus.deleteStream(remapStreamName);
  expect(await api.getRemap(old.id)).toMatchObject({ error: { code: "STORE_UNAVAILABLE" } });
  expect(await api.orderRemap(old.id, { kind: "cut" }, "test")).toMatchObject({ error: { code: "STORE_UNAVAILABLE" } });
});
