/** A long drain with many connections. BATON_DRAIN_SECONDS changes its length. */
import { availableParallelism } from "node:os";
import { setTimeout as pass } from "node:timers/promises";
import { expect, it } from "vitest";
import { Lan } from "../../../system/floating/lan.ts";
import { withinMs } from "../../../system/floating/site.ts";
import { expectWhole } from "../../../system/live-remap.ts";
import { isFull } from "../../extent.ts";

const drainMs = 1_000 * Number(process.env["BATON_DRAIN_SECONDS"] ?? (isFull ? 300 : 60));
const groups = [
  ...Array.from({ length: 9 }, () => ({ kind: "echo", count: 1_000, intervalMs: 10_000 }) as const),
  { kind: "echo", count: 500 },
  { kind: "push", count: 440, intervalMs: 1_000 },
  { kind: "download", count: 50, bytesPerSecond: 5_000 },
  { kind: "upload", count: 10, bytesPerSecond: 100_000 },
] as const;

it("lets go of none of 10,000 healthy connections on a busy machine", { timeout: drainMs + 300_000 }, async () => {
  await using lan = new Lan(4);
  lan.move("lb1");
  await Promise.all([lan.install(), lan.serve("lb1", { bound: true })]);
  const client = lan.client("far");
  for (const group of groups) await client.open({ ...group, group: "old", to: lan.address, timeoutMs: withinMs });
  for (let core = 0; core < availableParallelism(); core++)
    lan.start(`load-${core}`, "near", "sh", "-c", "while :; do :; done");
  lan.move("lb2");
  await pass(drainMs / 2);
  const halfway = await client.report();
  await pass(drainMs / 2);

  expect(await lan.listed("lb1")).toMatchObject({ connectionsHere: 10_000, letGo: [] });
  expect((await lan.listed("lb2")).letGo).toEqual([]);
  expect(lan.log("agent-lb1")).not.toContain("could not");
  for (const [index, kind] of (await client.report()).kinds.entries()) {
    expectWhole(kind, "open", "lb1");
    expect(kind.bytes).toBeGreaterThan(halfway.kinds[index]?.bytes ?? 0);
  }
});
