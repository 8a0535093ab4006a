/** A host whose cable loses frames in both directions. test/simulation/incidents/bad-cables.ts has further rates and layouts. */
import { expect, test } from "vitest";
import { runCommand } from "../../../services/lab/command.ts";
import { hostOf } from "../../../services/lab/lab.ts";
import { until } from "../../system/lab-fixture.ts";
import { OperatedLab, withinMs } from "../../system/operated-lab.ts";

const patiently = { timeout: withinMs, interval: 250 };
/** One every 100 ms. */
const visits = 300;

test("a host with a lossy cable loses its address for good, and still replaces a dead holder (W15)", {
  timeout: 400_000,
}, async () => {
  await using lab = await OperatedLab.start("lossy-cable", { edge: "lan", coordinators: 1, trackers: 1 });
  const { fixture, address } = lab;
  const client = fixture.client();
  const has = async (host: string): Promise<boolean> =>
    (await fixture.exec(host, "ip", "-o", "address", "show", "eth0")).includes(` ${address}/`);
  const setLoss = (percent: number): Promise<string> => {
    const rules = hostOf(fixture.lab, "vm-a").cables.flatMap(({ port }) =>
      ["iifname", "oifname"].map(
        (way) => `add rule bridge loss frames ${way} ${port} numgen random mod 100 < ${percent} drop`,
      ),
    );
    const chain = "add table bridge loss; add chain bridge loss frames { type filter hook forward priority 0; }";
    const script = [chain, "flush chain bridge loss frames", ...rules].join("; ");
    return runCommand("ip", ["netns", "exec", fixture.lab.plan.fabricNamespace, "nft", script]);
  };
  const newConnection = async (): Promise<unknown> =>
    (await client.open({ group: `try-${performance.now()}`, kind: "echo", to: address, count: 1 }))[0]?.servers;

  await lab.guard("vm-a,vm-b", "vm-b");
  await setLoss(70);
  await expect.poll(async () => [await has("vm-a"), await has("vm-b")], patiently).toEqual([false, true]);
  await expect.poll(newConnection, patiently).toEqual({ "vm-b": 1 });
  await client.visit(address, 100);
  await until("visits", withinMs, async () => (await client.report()).visits.length >= visits);
  expect(new Set((await client.rest()).map(({ server, failure }) => server ?? failure))).toEqual(new Set(["vm-b"]));
  expect(await lab.calls.listRemaps()).toMatchObject([{ target: "vm-b" }]);

  await setLoss(20);
  const troubles = async () => (await lab.calls.listInstances()).find(({ name }) => name === "vm-a")?.troubles ?? [];
  await lab.connected("vm-a");
  await expect.poll(troubles, patiently).toContainEqual(expect.stringContaining("loses packets"));
  await lab.setCable("vm-b", "down");
  await expect.poll(newConnection, patiently).toEqual({ "vm-a": 1 });
});
