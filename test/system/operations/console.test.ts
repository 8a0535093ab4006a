/** The console in Chromium, against a secure lab with live connections. Each test continues from the one before. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Browser, Locator, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from "vitest";
import { outsideEndpoints } from "../../../services/lab/config-files.ts";
import { type LabConsole, startConsole } from "../../../services/lab/console.ts";
import { serviceOf } from "../../../services/lab/lab.ts";
import { killService, startService } from "../../../services/lab/services.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import type { UserRole } from "../../../src/cluster/authority/role.ts";
import { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import {
  accessibilityFaults,
  copyCommand,
  launchBrowser,
  openPage,
  saveScreenshot,
  untilShown,
} from "../../support/browser.ts";
import { endAtFirstFailure } from "../../support/in-sequence.ts";
import { killed } from "../../support/killed.ts";
import { clientAddress, LabFixture, publicAddress } from "../lab-fixture.ts";
import { setCable, untilWatching } from "../operated-lab.ts";

const waitMs = 40_000;
const markup = '<img src=x onerror="document.title=1"><b>bold</b>';

describe("the console", { timeout: 120_000 }, () => {
  const cleanUp = new AsyncDisposableStack();
  const faults: string[] = [];
  let fixture: LabFixture;
  let client: Client;
  let browser: Browser;
  let operator: LabConsole;
  let administrator: LabConsole;
  let page: Page;
  /** Short connections that the target of the first remap has accepted. */
  let ended = 0;

  const signal = (): AbortSignal => AbortSignal.timeout(waitMs);
  const button = (name: string, within: Page | Locator = page): Locator =>
    within.getByRole("button", { name, exact: true });
  const dialog = (): Locator => page.getByRole("dialog");
  const sees = (text: string | RegExp, within: Page | Locator = page): Promise<void> => untilShown(text, within);
  const rowOf = (name: string, of = page): Locator =>
    of.getByRole("region", { name: "Instances" }).getByRole("row", { name });
  const visit = (view: string): Promise<void> => page.getByRole("navigation").getByRole("link", { name: view }).click();
  const visitInstance = (name: string, of = page): Promise<void> =>
    rowOf(name, of).getByRole("link", { name, exact: true }).click();
  const expectAccessible = async (name: string, of = page): Promise<void> => {
    await saveScreenshot(of, name);
    expect(await accessibilityFaults(of)).toEqual([]);
  };
  const figure = (name: string): Promise<string> => page.locator(`dt:text-is("${name}") + dd`).innerText();
  const open = (group: string, count: number) =>
    client.open({ group, kind: "push", to: publicAddress, count, intervalMs: 200 });
  const summary = async (group: string) => (await client.report({ group })).kinds[0];
  const consoleOf = (role: UserRole): Promise<LabConsole> =>
    startConsole(fixture.lab, { name: `${role}-person`, role }, [], signal());
  const outside = (requestedBy: string): BatonClient =>
    new BatonClient(outsideEndpoints(fixture.lab.plan, fixture.lab.directory), { requestedBy });

  const pageAt = (url: string): Promise<Page> => openPage(browser, url, faults, waitMs);

  /** Returns when the script has printed something. */
  async function run(processes: AsyncDisposableStack, host: string, script: string): Promise<void> {
    const [program = "", ...args] = [...fixture.inside(host), process.execPath, "-e", script];
    const { stdout } = processes.adopt(spawn(program, args, { stdio: ["ignore", "pipe", "inherit"] }), killed);
    await once(stdout, "data", { signal: signal() });
  }

  beforeAll(async () => {
    // Also for the coordinator that a test starts again.
    vi.stubEnv("BATON_BOUNDS_FAILOVER_LOST_MS", "5000");
    cleanUp.defer(() => void vi.unstubAllEnvs());
    fixture = cleanUp.use(await LabFixture.start("console", { secure: true, coordinators: 2 }));
    client = fixture.client();
    await Promise.all([open("early", 8), open("old", 12)]);
    operator = cleanUp.use(await consoleOf("operate"));
    browser = cleanUp.use(await launchBrowser());
    page = await pageAt(operator.url);
  }, 300_000);

  endAtFirstFailure(() => fixture.logs());
  afterEach(() => expect(faults.splice(0)).toEqual([]));
  afterAll(() => cleanUp.disposeAsync());

  it("shows nothing of the cluster without the token (A11)", async () => {
    await using stranger = await pageAt(new URL("/", operator.url).href);
    await sees("This page needs a token", stranger);
    expect(await stranger.content()).not.toMatch(/vm-a|203\.0\.113|coordinator|operate-person/);
  });

  it("shows the instances, and keeps the search and the filter in the URL", async () => {
    await sees("healthy");
    await sees(/^20$/, rowOf("vm-a"));
    await expectAccessible("overview");
    // Two instances get tiles and a search field only if the URL has a filter.
    expect(await page.getByRole("searchbox").count()).toBe(0);
    await page.goto(new URL("/?state=free", operator.url).href);
    await page.getByRole("link", { name: /^Serving/ }).click();
    await page.getByRole("searchbox").fill("113.11");
    await page.waitForURL(/\/\?state=serving&q=113\.11$/);
    await page.reload();
    await rowOf("vm-b").waitFor();
    expect(await rowOf("vm-a").count()).toBe(0);
    await visit("Overview");
  });

  it("keeps an address on one line beside a cell with a long text", async () => {
    const lines = await rowOf("vm-a").evaluate((row) => {
      const text = row.lastElementChild?.previousElementSibling?.appendChild(row.ownerDocument.createElement("span"));
      text?.append("a long note ".repeat(100));
      const { length } = row.querySelector("a.mono")?.getClientRects() ?? [];
      text?.remove();
      return length;
    });
    expect(lines).toBe(1);
  });

  it("lists the connections of an address, and searches them by client", async () => {
    await page.getByRole("link", { name: publicAddress }).click();
    const rows = page.getByRole("row", { name: clientAddress });
    for (const [search, count] of [
      ["198.51.100.0/24", 20],
      ["192.0.2.0/24", 0],
      [clientAddress, 20],
      ["198.52", 0],
      ["198.51", 20],
    ] as const) {
      await page.getByRole("searchbox").fill(search);
      await expect.poll(() => rows.count(), { timeout: waitMs, message: search }).toBe(count);
    }
    await expectAccessible("address");
  });

  it("shows a refusal in the preview, and says how many connections an option would break", async () => {
    await button(`Move ${publicAddress}`).click();
    await dialog().getByText("Options", { exact: true }).click();
    const further = dialog().getByLabel("Further options");
    await further.fill("--offline-source");
    await sees("NO_OFFLINE_HOOK", dialog());
    expect(await button("Move", dialog()).isDisabled()).toBe(true);
    await expectAccessible("refusal");
    await further.fill("--no-follow");
    await sees("This breaks 20 open connections.", dialog());
    await page.keyboard.press("Escape");
    await dialog().waitFor({ state: "detached" });
    expect(await page.locator(":focus").getAttribute("aria-label")).toBe(`Move ${publicAddress}`);
  });

  it("moves an address by clicks, and its connections stay", async () => {
    await visit("Overview");
    await button("Move an address of vm-a").click();
    await dialog().getByText("Options", { exact: true }).click();
    await dialog().getByLabel("Check at the new host").fill("tcp:7001");
    await dialog().getByLabel("Further options").fill("--linger 200ms");
    await sees("vm-a keeps its 20 open connections", dialog());
    await sees(`baton remap ${publicAddress} --to vm-b --check tcp:7001 --linger 200ms`, dialog());
    await button("Move", dialog()).click();
    await sees("It waits for vm-a to finish 20 connections.");
    await Promise.all([open("new", 5), client.close("early")]);
    await sees("5 new, 12 old");
    expect(await summary("old")).toMatchObject({ states: { open: 12 }, servers: { "vm-a": 12 } });
    expect(await summary("new")).toMatchObject({ states: { open: 5 }, servers: { "vm-b": 5 } });
    await page.getByRole("row", { name: "tcp:7001 passes" }).waitFor();
    for (const group of ["tcp/7001 12", "198.51.100.0/24 12", /(under 1m|1m to 10m)\s+12/])
      await sees(group, page.getByRole("region", { name: "Who keeps vm-a busy" }));
    const widthOf = async (band: string): Promise<number> => (await page.locator(band).boundingBox())?.height ?? 0;
    expect((await widthOf(".to-target i.old")) / (await widthOf(".to-target i.fresh"))).toBeCloseTo(12 / 5, 0);
    await expectAccessible("remap");
  });

  it("fits a phone, and is readable in the dark", async () => {
    await page.emulateMedia({ colorScheme: "dark" });
    await page.setViewportSize({ width: 360, height: 740 });
    for (const step of [() => visit("Overview"), () => page.goBack()]) {
      await step();
      await sees("draining");
      await expect.poll(() => page.evaluate("document.documentElement.scrollWidth"), { timeout: waitMs }).toBe(360);
      await expectAccessible("phone");
    }
    await page.emulateMedia({ colorScheme: "light" });
    await page.setViewportSize({ width: 1280, height: 720 });
  });

  it("shows the role view the whole curve in a console that starts late, but no buttons, and the cluster refuses its orders", async () => {
    await using viewer = await consoleOf("view");
    await using late = await pageAt(viewer.url);
    await sees("draining", rowOf("vm-a", late));
    expect(await late.getByRole("button", { name: /^(?!Copy)/ }).count()).toBe(0);
    await late.getByRole("region", { name: "Open remaps" }).getByRole("link", { name: publicAddress }).click();
    const chart = late.getByRole("img", { name: "Old connections went from 20 to 12, and new ones from 0 to 5." });
    await expect
      .poll(async () => Number(await chart.getAttribute("data-samples")), { timeout: waitMs })
      .toBeGreaterThan(4);
    expect(await late.getByRole("button", { name: /^(?!Copy)/ }).count()).toBe(0);
    const { origin, hash } = new URL(viewer.url);
    const answer = await fetch(`${origin}/api/calls/cut`, {
      method: "POST",
      headers: { authorization: `Bearer ${hash.replace("#token=", "")}` },
      body: JSON.stringify({ id: late.url().split("/").at(-1) }),
    });
    expect(await answer.json()).toMatchObject({ code: "ACCESS_DENIED" });
  });

  it("changes the share, and compares both sides", async () => {
    const share = async (percent: number): Promise<void> => {
      await button("Change share").click();
      await dialog().getByRole("slider").fill(String(percent));
      await sees(`baton remaps share ${page.url().split("/").at(-1)} ${percent}%`, dialog());
      await button("Change the share", dialog()).click();
      await page.getByRole("row", { name: `vm-b target ${percent} %` }).waitFor();
    };
    const probe = async (): Promise<unknown> => {
      const group = `probe ${performance.now()}`;
      const [opened] = await open(group, 1);
      await client.close(group);
      ended += opened?.servers["vm-b"] ?? 0;
      return opened?.servers;
    };
    await share(0);
    await expect.poll(probe, { timeout: waitMs }).toEqual({ "vm-a": 1 });
    await sees("after the share has reached 100 %");
    expect(await copyCommand(page.getByRole("region", { name: "What it waits for" }))).toMatch(/^baton remaps share/);
    await expectAccessible("share");
    await share(100);
    await expect.poll(probe, { timeout: waitMs }).toEqual({ "vm-b": 1 });
    await sees(/^(in about|not in sight)/);
  });

  it("has the same figures in the picture, the chart and the report, also when new connections have ended", async () => {
    await expect.poll(() => figure("New, accepted by vm-b"), { timeout: waitMs }).toBe(`${5 + ended}`);
    for (const text of [
      `${5 + ended} new connections so far`,
      `${5 + ended} new, accepted by vm-b`,
      "12 old connections open",
      "12 old, open at vm-a",
    ])
      await sees(text);
    expect(await figure("Old, open at vm-a")).toBe("12");
  });

  it("moves the deadline with the keyboard alone", async () => {
    await button("Set deadline").press("Enter");
    await dialog().waitFor();
    await page.keyboard.press("Control+a");
    await page.keyboard.type("soon\n");
    await sees("Expected a duration", dialog().getByRole("alert"));
    await page.keyboard.press("Control+a");
    await page.keyboard.type("2h\n");
    await sees(/in (2h|1h59m), then wait/);
  });

  it("goes on when the leader is killed, says when no coordinator is left, and heals by itself", async () => {
    await visit("Overview");
    const first = /(coordinator\d) leads/.exec(await page.locator("main").innerText())?.[1] ?? "";
    const second = first === "coordinator1" ? "coordinator2" : "coordinator1";
    await killService(fixture.lab, serviceOf(fixture.lab, first), signal());
    await sees(`${second} leads.`);
    await killService(fixture.lab, serviceOf(fixture.lab, second), signal());
    await sees(/The cluster does not answer\. The data is \d+\ss old\./);
    await sees("draining", rowOf("vm-a"));
    expect(await button("Drain vm-b").isDisabled()).toBe(true);
    startService(fixture.lab, serviceOf(fixture.lab, first));
    await sees(`${first} leads.`);
    await page.getByText("The cluster does not answer.").waitFor({ state: "detached" });
    expect(await summary("old")).toMatchObject({ states: { open: 12 } });
  });

  it("aborts the remap, and shows the one that brings the address back", async () => {
    await page.getByRole("region", { name: "Open remaps" }).getByRole("link", { name: publicAddress }).click();
    await button("Abort").click();
    await sees(`baton remaps abort ${page.url().split("/").at(-1)}`, dialog());
    await dialog().getByRole("combobox").selectOption("cut");
    await sees("This breaks 5 connections at vm-b.", dialog());
    await dialog().getByRole("combobox").selectOption("keep");
    await button("Abort the remap").click();
    await sees("It waits for vm-b to finish 5 connections.");
    await open("back", 1);
    expect(await summary("back")).toMatchObject({ servers: { "vm-a": 1 } });
    expect([await summary("old"), await summary("new")]).toMatchObject([
      { states: { open: 12 } },
      { states: { open: 5 } },
    ]);
  });

  it("asks before a cut, with the number of connections, and then shows the report", async () => {
    await button("Cut").click();
    await sees("This breaks 5 connections at vm-b.", dialog());
    expect(await summary("new")).toMatchObject({ states: { open: 5 } });
    await button("Reset 5 connections").click();
    await sees("The cut has reset 5 connections.");
    await sees("Open at the switch", page.getByRole("region", { name: "Report" }));
    await expect.poll(() => summary("new"), { timeout: waitMs }).toMatchObject({ states: { failed: 5 } });
    expect(await summary("old")).toMatchObject({ states: { open: 12 } });
    await expectAccessible("cut");
  });

  it("lets an administrator evacuate an instance after its plan, and release it after the deadline", async () => {
    administrator = cleanUp.use(await consoleOf("administer"));
    await using own = await pageAt(administrator.url);
    await visitInstance("vm-a", own);
    await button("Evacuate vm-a", own).click();
    const asked = own.getByRole("dialog");
    await asked.getByRole("row", { name: `${publicAddress} vm-b` }).waitFor();
    await asked.getByText("Options", { exact: true }).click();
    await asked.getByLabel("Deadline", { exact: true }).fill("1s");
    await asked.getByLabel("At the deadline").selectOption("keep");
    await sees("baton evacuate vm-a --deadline 1s --on-deadline keep", asked);
    await button("Evacuate", asked).click();
    await own.getByRole("region", { name: "Open remaps" }).getByRole("link", { name: publicAddress }).click();
    await button("Release", own).click();
    await button("Reset 13 connections", own).click();
    await visit("Overview");
    await sees("free", rowOf("vm-a"));
  });

  it("gives only an administrator the line that joins a host, and the cluster accepts that line", async () => {
    expect(await button("Add a host").count()).toBe(0);
    await using served = administrator;
    await using own = await pageAt(served.url);
    await button("Add a host", own).click();
    const asked = own.getByRole("dialog");
    await asked.getByLabel("Name").fill("vm-a");
    await sees("vm-a has a certificate already", asked);
    await expectAccessible("add-host", own);
    await asked.getByLabel("Name").fill("vm-new");
    await button("Create the command", asked).click();
    await sees("It works once", asked);
    const [program, ...words] = (await copyCommand(asked)).split(" ");
    await expectAccessible("join-line", own);
    const directory = cleanUp.adopt(mkdtempSync(join(tmpdir(), "baton-join-")), (made) =>
      rmSync(made, { recursive: true }),
    );
    await fixture.exec("nats1", `bin/${program}`, ...words, "--directory", directory);
    expect((await fixture.baton("nodes")).json[0]).toContainEqual(
      expect.objectContaining({ name: "vm-new", role: "agent" }),
    );
  });

  it("cordons an instance, and shows groups and standbys", async () => {
    await visitInstance("vm-a");
    await button("Cordon vm-a").click();
    await sees("baton instances cordon vm-a", dialog());
    await button("Cordon", dialog()).click();
    await dialog().waitFor({ state: "detached" });
    await visit("Overview");
    await sees("cordoned", rowOf("vm-a"));
    using other = outside("test");
    await other.cordonInstance("vm-a", false);
    await button("Drain vm-a").waitFor();
    await other.updateAddress(publicAddress, { group: "web", standbys: ["vm-a"] });
    await sees(`standby of ${publicAddress}`, rowOf("vm-a"));
    await sees("web", rowOf("vm-b"));
  });

  it("refuses a drain, and warns before a move and an evacuation, if the target lacks a listener", async () => {
    const ends = [
      ["vm-b", "net.createServer().listen(9100, console.log)"],
      ["client1", `net.connect(9100, "${publicAddress}", console.log)`],
    ] as const;
    await using processes = new AsyncDisposableStack();
    for (const [host, script] of ends) await run(processes, host, script);
    await sees(/^1$/, rowOf("vm-b"));
    await button("Drain vm-b").click();
    await sees(/tcp\/9100/, dialog().getByRole("alert"));
    expect(await button("Drain", dialog()).isDisabled()).toBe(true);
    await dialog().getByLabel("Ports and causes to ignore").fill("9100");
    await dialog()
      .getByRole("row", { name: `${publicAddress} vm-a` })
      .waitFor();
    await button("Cancel").click();
    await visitInstance("vm-b");
    for (const name of ["Move an address of vm-b", "Evacuate vm-b"]) {
      await button(name).click();
      await sees(/Warning:.*tcp\/9100/, dialog());
      await button("Cancel").click();
    }
  });

  it("undoes the evacuation, and the connections stay", async () => {
    await open("meanwhile", 3);
    await visit("Overview");
    await sees(/^3$/, rowOf("vm-b"));
    await visitInstance("vm-a");
    await button("Undo the evacuation of vm-a").waitFor();
    await expectAccessible("evacuated");
    await button("Undo the evacuation of vm-a").click();
    await dialog()
      .getByRole("row", { name: `${publicAddress} vm-a` })
      .waitFor();
    await sees("baton evacuate vm-a --undo", dialog());
    await expectAccessible("undo");
    await button("Bring the addresses back").click();
    await page.getByRole("region", { name: "Moved away" }).waitFor({ state: "detached" });
    await visit("Overview");
    await sees("3 of 3 open");
    expect(await open("home", 4)).toMatchObject([{ servers: { "vm-a": 4 } }]);
    expect(await client.close("meanwhile")).toMatchObject([{ states: { closed: 3 }, servers: { "vm-b": 3 } }]);
    await sees("0 open remaps");
  });

  it("does not show a canary that was undone as a success", async () => {
    await using listener = new AsyncDisposableStack();
    await run(listener, "vm-b", "net.createServer((socket) => socket.destroy()).listen(9101, console.log)");
    using other = outside(markup);
    const policy = { sharePercent: 30, checks: ["tcp:9101"], onFailure: "return", lingerMs: 200 } as const;
    const { id } = await other.createRemap({ address: publicAddress, target: "vm-b", policy });
    await page.goto(new URL(`/remaps/${id}`, operator.url).href);
    await sees("after the share has reached 100 %");
    await listener.disposeAsync();
    await sees(/The address has returned to vm-a, because .*tcp:9101/, page.locator(".notice.warn"));
    await sees("returned", page.getByRole("status"));
    await expectAccessible("canary");
    expect(await page.locator(".notice.good, .steps .good:last-child").count()).toBe(0);
    expect(await figure("Stayed at vm-a")).toBe("4");
    expect(await summary("home")).toMatchObject({ states: { open: 4 } });
  });

  it("drains an instance and resumes it, and does not call it free while connections depend on it", async () => {
    await visit("Overview");
    await sees("0 open remaps");
    await button("Drain vm-a").click();
    await sees("vm-a keeps its 4 open connections", dialog());
    await dialog().getByLabel("Reset what is left after").fill("1h");
    await sees("baton drain vm-a --deadline 1h --on-deadline cut", dialog());
    await sees("This breaks up to 4 open connections", dialog());
    await expectAccessible("drain");
    await button("Drain", dialog()).click();
    await sees("4 of 4 open");
    await rowOf("vm-a draining cordoned").waitFor();
    await saveScreenshot(page, "draining");
    expect(await page.getByRole("table").count()).toBe(2);
    await button("Resume vm-a").click();
    await sees("baton resume vm-a", dialog());
    await button("Resume", dialog()).click();
    await rowOf("vm-a").getByRole("link", { name: publicAddress }).waitFor();
    await button("Resume vm-a").waitFor({ state: "detached" });
    expect(await summary("home")).toMatchObject({ states: { open: 4 } });
    await sees("0 open remaps");
  });

  it("shows the history and the audit, with markup as text (A11)", async () => {
    for (const view of ["History", "Audit"]) {
      await visit(view);
      await page.getByRole("heading", { name: view }).waitFor();
      await sees(markup, page.getByRole("table"));
      await sees("administer-person", page.getByRole("table"));
      expect(await page.locator("table img, table b").count()).toBe(0);
      await expectAccessible(view.toLowerCase());
    }
    await page.getByRole("row", { name: /remap-cut operate-person/ }).waitFor();
    await page.getByRole("row", { name: /refused .*view-person/ }).waitFor();
  });

  it("shows the members, the shards and the certificates", async () => {
    await visit("Cluster");
    await sees(/Connection events reach back .* of [\d.]+ [MG]B\)/);
    await page
      .getByRole("region", { name: "Members" })
      .getByRole("row", { name: /tracker1 alive/ })
      .waitFor();
    await page.getByRole("row", { name: /vm-a alive agent .*not measured/ }).waitFor();
    await sees("serving", page.getByRole("region", { name: "Shards" }));
    await page
      .getByRole("region", { name: "Certificates" })
      .getByRole("row", { name: /vm-a agent .* in 30\sdays/ })
      .waitFor();
    await expectAccessible("cluster");
  });

  it("lists the addresses, sets standbys and checks, and refuses a wrong check", async () => {
    await visit("Addresses");
    await button(`Settings of ${publicAddress}`).click();
    await dialog().getByLabel("Standbys").fill(" vm-b, ");
    await dialog().getByLabel("Checks").fill("tcp:");
    await button("Save").click();
    await sees("tcp: is not a check", dialog().getByRole("alert"));
    await dialog().getByLabel("Checks").fill("TCP:7001");
    await dialog().getByLabel("Group").fill("");
    await sees(`baton addresses set ${publicAddress} --standby vm-b --check TCP:7001 --no-group`, dialog());
    await expectAccessible("settings");
    await button("Save").click();
    await dialog().waitFor({ state: "detached" });
    await page.getByRole("row", { name: `${publicAddress} vm-a gateways vm-b tcp:7001` }).waitFor();
  });

  it("adds an address that clients then reach, and shows the private addresses of its holder", async () => {
    await button("Add an address").click();
    await dialog().getByLabel("Address", { exact: true }).fill(publicAddress);
    await dialog().getByLabel("Holder").selectOption("vm-a");
    await button("Add the address").click();
    await sees("ADDRESS_EXISTS", dialog());
    await expectAccessible("add-address");
    await dialog().getByLabel("Address", { exact: true }).fill(" 203.0.113.77/24 ");
    await button("Add the address").click();
    const row = page.getByRole("row", { name: "203.0.113.77 vm-a gateways" });
    await row.waitFor();
    await expectAccessible("addresses");
    const reach = () =>
      client.open({ group: `added ${performance.now()}`, kind: "echo", to: "203.0.113.77", count: 1 });
    await expect.poll(reach, { timeout: waitMs }).toMatchObject([{ servers: { "vm-a": 1 } }]);
    await row.getByRole("link", { name: "vm-a" }).click();
    using other = outside("test");
    const holder = (await other.listInstances()).find(({ name }) => name === "vm-a");
    expect(await figure("Private addresses")).toBe(holder?.privateAddresses.join(", "));
    await expectAccessible("instance");
  });

  it("shows a failover with its cause, and the connections that the dead holder has lost", async () => {
    await visit("History");
    await untilWatching(fixture, "gw1");
    await setCable(fixture, "vm-a", "down");
    await page.getByRole("row", { name: "failover" }).getByRole("link", { name: publicAddress }).click();
    await sees("Failover: vm-a does not answer gw1.");
    await saveScreenshot(page, "failover-open");
    await sees("vm-a failed, and lost 4 connections.", page.locator(".notice.bad"));
    expect(await page.locator("main .notice").count()).toBe(1);
    await expectAccessible("failover");
    expect(await figure("Lost")).toBe("4");
    await expect.poll(() => summary("home"), { timeout: waitMs }).toMatchObject({ states: { failed: 4 } });
    await visit("Overview");
    await sees("in trouble", rowOf("vm-a"));
    expect(await rowOf("vm-a in trouble").innerText()).not.toContain("about");
    await expectAccessible("trouble");
  });

  it("says when baton console itself has ended", async () => {
    await operator[Symbol.asyncDispose]();
    await sees(/The connection to baton console is lost\. The data is \d+\ss old\./);
  });
});
