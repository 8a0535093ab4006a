/**
 * One drain of many addresses, with real agents. Each address has a connection. All stay open until the drain starts no further
 * remap. From then on, each connection ends after it has survived the move of its address.
 */
import { expect, test } from "vitest";
import { runBaton } from "../../../../services/lab/demo/baton.ts";
import type { KindSummary } from "../../../../services/lab/traffic/protocol.ts";
import { movesIn, movesMax, type PlannedMove } from "../../../../src/core/api/evacuation.ts";
import { throttleWarning } from "../../../../src/core/evacuation/throttle.ts";
import { until } from "../../../support/until.ts";
import { OperatedLab, withinMs } from "../../../system/operated-lab.ts";

const count = Number(process.env["DRAIN_ADDRESSES"] ?? movesMax);
const timeout = 2 * withinMs + count * 3_000;
/** Each call waits a second for another host that has the address. */
const addedAtOnce = 50;
/** The lab's own subnet is too small. */
const subnet = "10.78.0.0/22";

test(`one drain moves ${count} addresses, and no connection breaks (V11)`, {
  timeout: timeout + withinMs,
}, async () => {
  const signal = AbortSignal.timeout(timeout);
  await using lab = await OperatedLab.start("manyaddr", { edge: "lan", instances: 3 });
  const { fixture, calls } = lab;
  // With the default budget, adding the addresses would take over six minutes.
  await lab.configure("vm-a", "probesPerSecond: 250");
  await fixture.exec("router1", "ip", "route", "add", subnet, "dev", "eth1");
  const added = Array.from(
    { length: count - 1 },
    (_, index) => `10.78.${Math.floor(index / 250)}.${1 + (index % 250)}`,
  );
  const add = (address: string) => calls.addAddress(address, "vm-a", undefined, { edge: "lan", signal });
  for (let at = 0; at < added.length; at += addedAtOnce) await Promise.all(added.slice(at, at + addedAtOnce).map(add));
  await until("vm-a has all addresses", withinMs, async () =>
    (await fixture.exec("vm-a", "ip", "-br", "address", "show", "eth0")).includes(` ${added.at(-1)}/`),
  );
  const client = fixture.client();
  const all = [lab.address, ...added];
  for (const to of all) await client.open({ group: to, kind: "echo", to, count: 1, intervalMs: 2_000 });
  await until(
    "the tracker knows a flow of each address",
    withinMs,
    async () => (await calls.countFlows()).counts.length >= count,
  );
  const finished = new Set<string>();
  const finish = async ({ address: to, target }: PlannedMove): Promise<void> => {
    finished.add(to);
    expectOne(await client.open({ group: `new ${to}`, kind: "echo", to, count: 1 }), "open", target);
    expectOne(await client.ping(to), "open", "vm-a");
    expectOne(await client.close(to), "closed", "vm-a");
  };

  const startMs = performance.now();
  const { id } = await calls.drain({ source: "vm-a" });
  let heldAtOnce = 0;
  for await (const drain of calls.watchEvacuation(id, { signal })) {
    expect(movesIn("failed", drain)).toEqual([]);
    const draining = movesIn("draining", drain);
    const hasPaused = drain.phase !== "moving" || drain.warnings?.includes(throttleWarning);
    if (hasPaused && movesIn("switching", drain).length === 0) heldAtOnce ||= draining.length;
    if (heldAtOnce > 0) await Promise.all(draining.filter(({ address }) => !finished.has(address)).map(finish));
  }
  expect(finished.size).toBe(count);
  const ended = await runBaton(fixture.lab, ["drain", "vm-a"], { signal });
  expect(ended.json.at(-1), ended.stderr).toMatchObject({ free: true });
  for (const to of all) expect(await client.ping(`new ${to}`)).toMatchObject([{ states: { open: 1 } }]);
  console.log(
    `paused with ${heldAtOnce} open remaps; free after ${Math.round((performance.now() - startMs) / 1_000)} s`,
  );
});

function expectOne(summaries: readonly KindSummary[], state: "open" | "closed", server: string): void {
  expect(summaries.map(({ states, servers, failures }) => ({ states, servers, failures }))).toEqual([
    { states: { [state]: 1 }, servers: { [server]: 1 }, failures: {} },
  ]);
}
