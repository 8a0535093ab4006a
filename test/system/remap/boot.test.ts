/** Hosts that reboot while connections are followed and no coordinator is running (SPEC D14, F2). */

import { rmSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { readCardWatch, startCardWatch } from "../../../services/lab/demo/watch.ts";
import { hostOf, powerCycle, serviceOf, untilReady } from "../../../services/lab/lab.ts";
import { startService, stopService } from "../../../services/lab/services.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { none } from "../../support/none.ts";
import { flowTables } from "../kernel-state.ts";
import { LabFixture, publicAddress, until } from "../lab-fixture.ts";

const timeoutMs = 30_000;
const connections = 20;
/** Messages that each connection must receive after the host is back, at one every 20 ms. */
const messagesAfter = 20;

describe("a reboot without a coordinator", () => {
  let fixture: LabFixture;
  let client: Client;
  let remap: RemapJson;

  beforeAll(async () => {
    fixture = await LabFixture.start("boot");
    client = fixture.client();
    await client.open({ group: "old", kind: "echo", to: publicAddress, count: connections, intervalMs: 20 });
    await startCardWatch(fixture.namespace("client1"), "10.77.0.0/24");
    // The strictest policy: the target resets every connection that it does not know.
    remap = await fixture.remap("vm-b", "draining", "--unknown", "reset");
    for (const name of ["coordinator1", "tracker1"]) await stop(name);
  });

  afterAll(async () => {
    await fixture?.[Symbol.asyncDispose]();
  });

  const signal = (): AbortSignal => AbortSignal.timeout(timeoutMs);
  const stop = (name: string): Promise<void> => stopService(fixture.lab, serviceOf(fixture.lab, name), signal());
  const start = (name: string): void => startService(fixture.lab, serviceOf(fixture.lab, name));
  const tables = (host: string): Promise<string> => fixture.nft(host, "list tables");

  async function gateCount(host: string, counter: string): Promise<number> {
    const listing = await fixture.nft(host, `list counter inet baton_gate ${counter}`);
    return Number(/packets (\d+)/.exec(listing)?.[1]);
  }

  async function expectProgress(): Promise<void> {
    const records = async () => (await client.report({ records: true })).records;
    const seen = await records();
    await until(`all connections to continue\n${fixture.logs()}`, timeoutMs, async () =>
      (await records()).every((record, i) => record.messages >= (seen[i]?.messages ?? 0) + messagesAfter),
    );
  }

  async function nothingBroken(): Promise<void> {
    expect(await readCardWatch(fixture.namespace("client1"))).toEqual({ privateSource: 0, resets: 0 });
    for (const kind of (await client.report()).kinds) expect(kind.failures).toEqual({});
  }

  describe("of the target", () => {
    it("sends no answer to packets that it does not know yet", async () => {
      await powerCycle(fixture.lab, hostOf(fixture.lab, "vm-b"), signal());
      await fixture.server("vm-b");
      expect(await tables("vm-b")).toBe("table inet baton_gate\n");
      await until("resets that the gate has dropped", timeoutMs, async () => {
        return (await gateCount("vm-b", "refusals")) >= connections;
      });
      await nothingBroken();
    });

    it("applies the saved state, which replaces the boot gate", async () => {
      start("agent-vm-b");
      await until("the gate to be removed", timeoutMs, async () => !(await tables("vm-b")).includes("baton_gate"));
      await until("the guard to be added", timeoutMs, async () =>
        /^(?!.*_draft).*baton_guard/s.test(await tables("vm-b")),
      );
      const own = [...flowTables, "inet baton_fence", "inet baton_guard", "ip baton_masqueraded"]
        .map((name) => `table ${name}`)
        .sort();
      expect((await tables("vm-b")).trim().split(/ ?\n/).sort()).toEqual(own);
      await expectProgress();
      await nothingBroken();
    });

    it("resets no connection before the tracker has named the source's flows again", async () => {
      const chain = async (): Promise<string> => {
        const [name] = (await fixture.nft("vm-b", "list chains inet")).match(/(?<=chain )unknown_g\d+/) ?? [];
        return await fixture.nft("vm-b", `list chain inet baton ${name}`);
      };
      expect(await chain()).not.toContain("reject");
      start("tracker1");
      await until("the policy to take effect again", timeoutMs, async () => (await chain()).includes("reject"));
      await expectProgress();
      await nothingBroken();
    });
  });

  describe("of the gateway", () => {
    it("forwards nothing, and sends no ICMP errors", async () => {
      await powerCycle(fixture.lab, hostOf(fixture.lab, "gw1"), signal());
      await until("packets that the gate has dropped", timeoutMs, async () => {
        return (await gateCount("gw1", "passing")) >= connections;
      });
      const ping = ["ping", "-c", "1", "-W", "1", publicAddress];
      expect(await fixture.exec("client1", "sh", "-c", `${ping.join(" ")} || true`)).not.toMatch(/unreachable/i);
      await nothingBroken();
    });

    it("applies the saved state, and accepts new connections again", async () => {
      start("gateway-gw1");
      await until("the gate to be removed", timeoutMs, async () => !/baton_gate\b/.test(await tables("gw1")));
      await expectProgress();
      const opened = await client.open({ group: "new", kind: "push", to: publicAddress, count: 5, intervalMs: 20 });
      for (const kind of opened) expect(kind).toMatchObject({ servers: { "vm-b": 5 }, failures: none });
      await nothingBroken();
    });
  });

  it("does not prevent the remap from completing when the coordinator is back", async () => {
    start("coordinator1");
    const services = ["coordinator1", "agent-vm-a", "agent-vm-b", "gateway-gw1"];
    await untilReady(
      fixture.lab,
      services.map((name) => serviceOf(fixture.lab, name)),
      signal(),
    );
    for (const group of ["old", "new"]) for (const kind of await client.close(group)) expect(kind.failures).toEqual({});
    const done = await fixture.follow(remap.id, (now) => now.phase === "completed");
    expect(done).toMatchObject({ outcome: "completed" });
    await nothingBroken();
  });

  it("a gateway that then loses only its saved state gets the same state again", async () => {
    await stop("gateway-gw1");
    rmSync(fixture.lab.directory.data("gw1"), { recursive: true });
    start("gateway-gw1");
    await untilReady(fixture.lab, [serviceOf(fixture.lab, "gateway-gw1")], signal());
    expect(fixture.logs()).toContain("kept the rules of the previous run");
  });
});
