/** A host that tracked nothing before its agent takes short flows, as fast as this machine sends them. */
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { Actor } from "../../../system/kernel/actor.ts";
import { publicAddress, until } from "../../../system/lab-fixture.ts";
import { OperatedLab } from "../../../system/operated-lab.ts";
import type { Burst, ShortFlowCalls } from "../../../system/tracking/short-flows.script.ts";
import { agentMetric, readTable } from "../../../system/tracking/table.ts";
import { isFull } from "../../extent.ts";

vi.setConfig({ testTimeout: 900_000, hookTimeout: 300_000 });
const perSecond = 20_000;
const floodSeconds = isFull ? 150 : 30;
const flowsPerEntry = isFull ? 2 : 1.25;

let lab: OperatedLab;
let flows: Actor<ShortFlowCalls>;
const at = (host: string) => (script: string) => lab.fixture.exec(host, "sh", "-c", script);

beforeAll(async () => {
  lab = await OperatedLab.start("full-table", {}, { BATON_TRACKING: "always" });
  flows = await Actor.start({ name: lab.fixture.namespace("client1") }, "../tracking/short-flows.script.ts");
});
afterAll(async () => {
  await flows?.[Symbol.asyncDispose]();
  await lab?.[Symbol.asyncDispose]();
});

/** Sends for this time, and more flows than the table has entries. */
async function flood(protocol: Burst["protocol"], host: string, seconds: number, each?: () => Promise<void>) {
  const [client, server] = [lab.fixture.namespace("client1"), lab.fixture.namespace(host)];
  const { entriesMax } = await readTable(at(host));
  let [sent, elapsedMs, entries] = [0, 0, 0];
  while (elapsedMs < seconds * 1_000 || sent < flowsPerEntry * entriesMax) {
    const burst = { protocol, count: perSecond, perSecond };
    const path = { name: host, client, server, address: publicAddress };
    elapsedMs += (await flows.call("burst", path, burst)).elapsedMs;
    sent += burst.count;
    const table = await readTable(at(host));
    expect(table.drops).toBe(0);
    entries = Math.max(entries, table.entries);
    await each?.();
  }
  console.log(
    `${protocol} at ${host}: ${sent} flows, ${Math.round((sent / elapsedMs) * 1e3)} a second, at most ${entries} entries`,
  );
}

async function openFlows(): Promise<number> {
  const { counts } = await lab.calls.countFlows(publicAddress);
  return counts.reduce((sum, { flows }) => sum + flows, 0);
}

describe("a full connection table never makes the kernel drop a connection (D41)", () => {
  it("with short TCP connections, whose events go on", async () => {
    await flood("tcp", "vm-a", floodSeconds);
    expect(await agentMetric(at("vm-a"), "tracking_pauses_total")).toBe(0);
  });

  it("with UDP questions: the agent pauses, says so, and catches up", async () => {
    const troubles = new Set<string>();
    const client = lab.fixture.client();
    await flood("udp", "vm-a", floodSeconds, async () => {
      const [instance] = await lab.calls.listInstances();
      if (troubles.size === 0 && instance?.troubles?.length) await lab.open(client, 20);
      for (const trouble of instance?.troubles ?? []) troubles.add(trouble);
    });
    expect([...troubles]).toContainEqual(expect.stringContaining("connection tracking is paused"));
    await until(
      "the trackers have just the connections from the pause",
      240_000,
      async () => (await openFlows()) === 20,
    );
    await until("no trouble", 120_000, async () => (await lab.calls.listInstances())[0]?.troubles === undefined);
  });

  it("at a target, which can't pause", async () => {
    const client = lab.fixture.client();
    const { group } = await lab.open(client, 20);
    await lab.fixture.remap("vm-b", "draining", "--udp", "move");
    await flood("tcp", "vm-b", 0.3 * floodSeconds);
    await flood("udp", "vm-b", 0.3 * floodSeconds);
    for (const { failures } of await client.close(group)) expect(failures).toEqual({});
  });
});
