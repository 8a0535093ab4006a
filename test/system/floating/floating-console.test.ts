/** The console in Chromium, on a host of a keepalived pair without a cluster. Each test continues from the one before. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Locator, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { startConsoleIn } from "../../../services/lab/console.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import {
  accessibilityFaults,
  copyCommand,
  launchBrowser,
  openPage,
  saveScreenshot,
  untilShown,
} from "../../support/browser.ts";
import { endAtFirstFailure } from "../../support/in-sequence.ts";
import { configure, handOver, resume } from "./draining.ts";
import { Lan } from "./lan.ts";
import { withinMs } from "./site.ts";

describe("the console of a pair", { timeout: 120_000 }, () => {
  const cleanUp = new AsyncDisposableStack();
  const faults: string[] = [];
  let lan: Lan;
  let client: Client;
  let page: Page;

  const card = (name: string): Locator => page.getByRole("region", { name, exact: true });
  const sees = (text: string | RegExp): Promise<void> => untilShown(text, page);
  const seesRow = (name: string | RegExp): Promise<void> => page.getByRole("row", { name }).first().waitFor();
  const visit = (view: string): Promise<void> => page.getByRole("navigation").getByRole("link", { name: view }).click();
  const expectAccessible = async (name: string): Promise<void> => {
    await saveScreenshot(page, `pair-${name}`);
    expect(await accessibilityFaults(page)).toEqual([]);
  };

  beforeAll(async () => {
    lan = cleanUp.use(new Lan(4));
    lan.startKeepalived("lb1", 150);
    lan.startKeepalived("lb2", 100);
    await Promise.all([lan.install(), lan.serve("lb1"), lan.serve("lb2")]);
    const file = join(lan.directory("lb1"), "agent.yaml");
    writeFileSync(file, readFileSync(file, "utf8").replace(/^name: .*/m, "name: lb1"));
    await lan.untilHeldBy("lb1");
    client = lan.client("far");
    for (const [group, count] of [
      ["short", 8],
      ["long", 12],
    ] as const)
      await client.open({ group, count, to: lan.address, kind: "echo", intervalMs: 200, timeoutMs: withinMs });
    const [namespace = "", env] = [lan.inside("lb1").at(-1), { BATON_DIRECTORY: lan.directory("lb1") }];
    const { url } = cleanUp.use(await startConsoleIn(namespace, env, [], AbortSignal.timeout(withinMs)));
    page = await openPage(cleanUp.use(await launchBrowser()), url, faults, withinMs);
  }, 240_000);

  endAtFirstFailure(() => lan.hosts.map((host) => lan.log(`agent-${host}`)).join("\n"));
  afterEach(() => expect(faults.splice(0)).toEqual([]));
  afterAll(() => cleanUp.disposeAsync());

  it("shows the holder, its peer and its connections", async () => {
    await seesRow(`lb1 serving ${lan.address} floating 20`);
    await seesRow("10.0.1.12 idle none not known here");
    await sees("healthy");
    await expectAccessible("overview");
    await visit("Addresses");
    await seesRow(`${lan.address} lb1 floating 10.0.1.12 20`);
    await expectAccessible("addresses");
    await page.getByRole("link", { name: lan.address }).click();
    await expect.poll(() => page.getByRole("row", { name: "10.0.2.2" }).count(), { timeout: withinMs }).toBe(20);
    await page.getByRole("searchbox").fill("10.0.3.0/24");
    await sees("No connection of this client is open.");
    await expectAccessible("address");
    await page.getByRole("link", { name: "10.0.1.12" }).first().click();
    await card("Host").getByText("direct").waitFor();
    await expectAccessible("peer");
  });

  it("shows the drain live", async () => {
    await visit("Overview");
    expect(await copyCommand(page.getByRole("row", { name: "lb1 serving" }))).toBe("baton drain");
    await handOver(lan, "lb1");
    await seesRow(`lb1 draining ${lan.address} old connections 20`);
    await seesRow(`10.0.1.12 serving ${lan.address}`);
    await sees("This host is draining.");
    await card("Where the packets go").getByText("20 old connections open").waitFor();
    expect(await page.locator(".tiles, input[type=search]").count()).toBe(0);
    await seesRow("lb1 to 10.0.1.12 draining 20 of 20 open");
    await expectAccessible("draining");
    await card("Open drains").getByRole("link", { name: lan.address }).click();
    await sees("20 old connections open");
    expect(await client.close("short")).toMatchObject([{ states: { closed: 8 } }]);
    for (const text of ["12 old connections open", "12 old, open at lb1", "10.0.2.0/24 12"]) await sees(text);
    await page.getByRole("img", { name: "Old connections went from 20 to 12." }).waitFor();
    await expectAccessible("move");
    await page.emulateMedia({ colorScheme: "dark" });
    await page.setViewportSize({ width: 360, height: 740 });
    await expect.poll(() => page.evaluate("document.documentElement.scrollWidth"), { timeout: withinMs }).toBe(360);
    await expectAccessible("phone");
    await page.setViewportSize({ width: 1280, height: 720 });
  });

  it("reports a cut, and then calls the host free", async () => {
    const command = await copyCommand(card("What it waits for"));
    expect(await lan.floating("lb1", ...command.replace("5m", "1s").split(" ").slice(2))).toMatchObject({ code: 0 });
    await sees(/The address has moved to 10.0.1.12.* A cut has reset 12 connections\./);
    await expectAccessible("report");
    await visit("Overview");
    await seesRow("lb1 free none 0 now");
  });

  it("lists the moves in both directions", async () => {
    await resume(lan, "lb1");
    await visit("History");
    await seesRow("lb1 to 10.0.1.12 drained 20 survived, 12 cut");
    await seesRow("10.0.1.12 to lb1 arrived");
    await expectAccessible("history");
  });

  it("says when the peer has failed, and when it can't read the host", async () => {
    await visit("Overview");
    lan.sh("switch", "ip link set to-lb2 down");
    await seesRow("10.0.1.12 in trouble");
    await sees("degraded");
    await expectAccessible("trouble");
    configure(lan, "lb1", "mistyped: 1\n");
    await sees(/The console can't read this host's state\. The data is .*mistyped/);
  });
});
