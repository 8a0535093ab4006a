/** A drain of many addresses, with real agents. Each address keeps a connection, so all remaps are open at once. */
import { expect, test } from "vitest";
import { runBaton } from "../../../../services/lab/demo/baton.ts";
import type { KindSummary } from "../../../../services/lab/traffic/protocol.ts";
import { movesIn } from "../../../../src/core/api/evacuation.ts";
import { until } from "../../../support/until.ts";
import { OperatedLab, withinMs } from "../../../system/operated-lab.ts";

/** baton accepts 1,000, but its agents are too slow for so many: see docs/internals/limits.md. */
const count = Number(process.env["DRAIN_ADDRESSES"] ?? 100);
const timeout = 2 * withinMs + count * 3_000;
/** Each call waits a second for another host that has the address. */
const addedAtOnce = 50;
/** The lab's own subnet is too small. */
const subnet = "10.78.0.0/22";

test(`a host drains ${count} addresses at once, and no connection breaks`, {
  timeout: timeout + withinMs,
}, async () => {
  const signal = AbortSignal.timeout(timeout);
  await using lab = await OperatedLab.start("manyaddr", { edge: "lan", instances: 3 });
  const { fixture, calls } = lab;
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
  const connect = async (group: string, intervalMs: number): Promise<void> => {
    for (const to of [lab.address, ...added]) await client.open({ group, kind: "echo", to, count: 1, intervalMs });
  };
  await connect("old", 2_000);
  const expectOldAlive = async () => expect(serversOf(await client.ping("old"), "open")).toEqual({ "vm-a": count });
  await expectOldAlive();
  await until(
    "the tracker knows a flow of each address",
    withinMs,
    async () => (await calls.countFlows()).counts.length >= count,
  );

  const startMs = performance.now();
  const { id } = await calls.drain({ source: "vm-a" });
  for await (const drain of calls.watchEvacuation(id, { signal })) {
    const failed = movesIn("failed", drain);
    if (drain.phase === "moving" && failed.length === 0) continue;
    await expectOldAlive();
    expect(failed).toEqual([]);
    expect(movesIn("draining", drain)).toHaveLength(count);
    break;
  }
  const movedMs = performance.now();
  await connect("new", 0);
  expect(serversOf(await client.ping("new"), "open")).not.toHaveProperty("vm-a");
  await expectOldAlive();

  serversOf(await client.close("old"), "closed");
  const closedMs = performance.now();
  const ended = await runBaton(fixture.lab, ["drain", "vm-a"], { signal });
  expect(ended.json.at(-1), ended.stderr).toMatchObject({ free: true });
  serversOf(await client.ping("new"), "open");
  console.log(
    `moved in ${Math.round(movedMs - startMs)} ms, free ${Math.round(performance.now() - closedMs)} ms after the last connection`,
  );
});

/** Expects all connections in that state, and returns their number at each server. */
function serversOf([summary]: readonly KindSummary[], state: "open" | "closed"): KindSummary["servers"] | undefined {
  expect({ states: summary?.states, failures: summary?.failures }).toEqual({
    states: { [state]: count },
    failures: {},
  });
  return summary?.servers;
}
