/** A small connection table on the kernel of Debian, in QEMU. The size of the table can't be set in a namespace. */
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { publicAddress } from "../../../system/lab-fixture.ts";
import { agentMetric, readTable } from "../../../system/tracking/table.ts";
import { explainFailures } from "../journal.ts";
import { eventually, LabMachine } from "../lab-machine.ts";
import { stepMs } from "../machine.ts";
import { systemUnderTest } from "../system.ts";

vi.setConfig({ testTimeout: 2 * stepMs, hookTimeout: 3 * stepMs });
const entriesMax = 1_024;
const perRound = 25;

describe("an agent on Debian", () => {
  let lab: LabMachine;
  const shell = (script: string) => lab.machine.run(script);

  beforeAll(async () => {
    lab = await LabMachine.start(await systemUnderTest(), "vm-a");
    await shell(`modprobe nf_conntrack; sysctl net.netfilter.nf_conntrack_max=${entriesMax}`);
    await lab.startInstance("vm-a");
    await lab.untilReady();
  });
  afterAll(() => lab?.[Symbol.asyncDispose]());
  explainFailures(() => lab.machine);

  const open = async (group: string) => {
    const [kind] = await lab.client.open({
      group,
      kind: "echo",
      to: publicAddress,
      count: perRound,
      timeoutMs: 60_000,
    });
    expect(kind?.failures).toEqual({});
  };

  it("drops none of more short and lasting connections than the table has entries (D41)", async () => {
    for (let opened = 0; opened < 1.5 * entriesMax; opened += perRound) {
      await open("short");
      await lab.client.close("short");
    }
    for (let opened = 0; opened < 1.25 * entriesMax; opened += perRound) await open("lasting");
    expect(await readTable(shell)).toMatchObject({ entriesMax, drops: 0 });
    expect(await agentMetric(shell, "tracking_pauses_total")).toBeGreaterThan(0);
  });

  it("refuses a remap whose connections don't fit into the table", async () => {
    await lab.restartAgent("vm-a", { tracking: "on-demand" });
    const { code, json } = await lab.fixture.baton(
      "remap",
      publicAddress,
      "--to",
      "vm-b",
      "--yes",
      "--wait",
      "draining",
    );
    expect(code).not.toBe(0);
    expect(JSON.stringify(json)).toContain("raise net.netfilter.nf_conntrack_max");
    for (const { failures } of await lab.client.close("lasting")) expect(failures).toEqual({});
  });

  it("keeps connections that it has not tracked before a remap", async () => {
    await lab.open("old");
    await vi.waitFor(async () => expect(await shell("conntrack -L -p tcp --state ESTABLISHED")).toBe(""), eventually);
    const remap = await lab.remap(publicAddress, "vm-b", "--udp", "move");
    await lab.expectAlive("old", "vm-a");
    for (const { failures } of await lab.client.close("old")) expect(failures).toEqual({});
    expect(await lab.completed(remap)).toMatchObject({ outcome: "completed", flows: { lost: 0 } });
  });
});
