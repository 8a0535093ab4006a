/** Copies of a replicated store that may have drifted apart. */

import { expect, test, vi } from "vitest";
import { judgeGreeting } from "../../../services/cli/doctor/cluster.ts";
import { Store } from "../../../services/coordinator/store.ts";
import type { KvBucket } from "../../../src/cluster/bus/kv.ts";
import type { NatsBus } from "../../../src/cluster/bus/nats.ts";
import { NatsKvBucket } from "../../../src/cluster/bus/nats-kv.ts";
import type { CoordinatorConfig } from "../../../src/coordinator/config.ts";
import { Coordinator, type CoordinatorOptions } from "../../../src/coordinator/coordinator.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import type { Logger } from "../../../src/runtime/log.ts";
import { sleep } from "../../../src/runtime/retry.ts";

test.each([
  [{ version: "2.9.10" }, "ok"],
  [{ version: "2.9.10", cluster: "c" }, "limited"],
  [{ version: "2.11.5", cluster: "c" }, "ok"],
])("baton doctor judges the NATS server %o as %s", (info, state) => {
  expect(judgeGreeting("nats:4222", `INFO ${JSON.stringify({ ...info, jetstream: true })}\r\n`)).toMatchObject({
    state,
  });
});

test.each([
  ["2.9.10", 3, 1],
  ["2.9.10", 1, 0],
  ["2.11.5", 3, 0],
])(
  "a coordinator that opens the store twice at nats-server %s with %d replicas logs %d warnings",
  async (version, replicas, warnings) => {
    using _open = vi.spyOn(NatsKvBucket, "open").mockResolvedValue({} as NatsKvBucket);
    const warn = vi.fn();
    const bus = { connection: async () => ({ info: { version } }) } as unknown as NatsBus;
    const store = new Store({ store: { replicas } } as CoordinatorConfig, bus, { warn } as unknown as Logger);
    for (let time = 0; time < 2; time++) await store.open(new AbortController().signal);
    expect(warn.mock.calls).toEqual(Array(warnings).fill([{ version }, expect.stringContaining("can drift apart")]));
  },
);

test.each([
  ["lacks keys", ["b"]],
  ["lacks a key while another one is renewed", ["b", "b"]],
])("a coordinator claims no term from a copy that %s, and reads the store again", async (_what, damaged) => {
  const end = new AbortController();
  const copies = [damaged, ["a", "b"]];
  const create = vi.fn(async () => {
    end.abort();
    return { kind: "taken" as const };
  });
  const bucket: Pick<KvBucket, "watchAll" | "extent" | "create"> = {
    create,
    extent: async () => ({ keys: 2, revision: 2 }),
    async watchAll(onChange, onComplete, signal) {
      for (const key of copies.shift() ?? []) onChange({ key, revision: key === "a" ? 1 : 2 });
      onComplete();
      await sleep(60_000, signal).catch(() => undefined);
    },
  };
  const logged: string[] = [];
  const options = {
    openBucket: async () => bucket,
    onStoreLost: () => new DisposableStack(),
    renewal: { ready: Promise.resolve(), nowMs: () => 0 },
    clock: systemClock,
    random: () => 0,
    newLease: () => "ab".repeat(12),
    log: { error: ({ error }: { error: Error }) => logged.push(error.message) },
  };
  await new Coordinator(options as unknown as CoordinatorOptions).run(end.signal);
  expect(logged).toEqual([expect.stringContaining("lacks some of its 2 keys")]);
  expect([copies.length, create.mock.calls.length]).toEqual([0, 1]);
});
