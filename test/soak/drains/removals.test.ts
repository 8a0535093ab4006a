/**
 * Another program removes everything that baton has put into a kernel, one thing after the other, at the source, the target
 * and the gateway, while connections are followed (SPEC D15).
 */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { fabricPrefixes } from "../../../services/lab/addresses.ts";
import { tryCommand } from "../../../services/lab/command.ts";
import { readCardWatch, startCardWatch } from "../../../services/lab/demo/watch.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { none } from "../../support/none.ts";
import type { RemovalReport } from "../../system/kernel/remover.script.ts";
import { LabFixture, until } from "../../system/lab-fixture.ts";
import { inFull } from "../extent.ts";

const connections = 20;
const progressMs = 30_000;
/** A few seconds on an idle machine. */
const removalsMs = 180_000;

const remover = fileURLToPath(new URL("../../system/kernel/remover.script.ts", import.meta.url));

/** `special` is a thing that the target has only with this channel. */
const remaps = [
  { family: "ipv4", channel: "direct", special: "delete table netdev baton" },
  ...inFull(
    { family: "ipv4", channel: "vxlan", special: "device baton" },
    { family: "ipv6", channel: "direct", special: "delete table netdev baton" },
  ),
  { family: "ipv6", channel: "vxlan", special: "device baton" },
] as const;

describe.each(remaps)("what other programs remove from a kernel, with $channel over $family", (remap) => {
  let fixture: LabFixture;
  let client: Client;

  beforeAll(async () => {
    fixture = await LabFixture.start("removals", { mtu: 1600, family: remap.family });
    client = fixture.client();
    const old = { group: "old", to: fixture.publicAddress, count: connections, intervalMs: 20 };
    await client.open({ ...old, kind: "push" });
    await client.open({ ...old, kind: "echo" });
    for (const fabric of fabricPrefixes) await startCardWatch(fixture.namespace("client1"), fabric);
    await fixture.remap("vm-b", "draining", "--channel", remap.channel);
  });

  afterAll(async () => {
    await fixture?.[Symbol.asyncDispose]();
  });

  it.each(["vm-a", "vm-b", "gw1"])("is restored at %s, thing by thing", { timeout: removalsMs }, async (host) => {
    const directory = fixture.lab.directory.data(host);
    const sysctls = ["sysctls.json", "gateway-sysctls.json"].map((name) => join(directory, name)).find(existsSync);
    const [program = "", ...args] = [...fixture.inside(host), process.execPath, remover, sysctls ?? directory];
    const { stdout, stderr } = await tryCommand(program, args, { timeoutMs: removalsMs });
    const { removed, lost, slowestMs } = JSON.parse(stdout || expect.fail(stderr)) as RemovalReport;
    console.log(`${host}: ${removed.length} things were removed; the slowest was back after ${slowestMs} ms`);
    expect(lost).toEqual([]);
    expect(removed.length).toBeGreaterThan(20);
    if (host === "vm-b") expect(removed.join()).toContain(remap.special);
  });

  it("breaks no connection", async () => {
    const records = async () => (await client.report({ records: true })).records;
    const seen = await records();
    await until("all connections to continue", progressMs, async () =>
      (await records()).every(({ messages }, index) => messages > (seen[index]?.messages ?? 0) + connections),
    );
    for (const kind of (await client.report()).kinds)
      expect(kind).toMatchObject({ states: { open: connections }, servers: { "vm-a": connections }, failures: none });
    expect(await readCardWatch(fixture.namespace("client1"))).toEqual({ privateSource: 0, resets: 0 });
  });
});
