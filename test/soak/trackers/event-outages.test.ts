/** Connection events when several things fail at once, and when they are turned off and on. */
import { readFileSync, rmSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { runFileIn } from "../../../src/agent/connections/run-file.ts";
import { type EventLab, eventually, portsFrom, startEventLab } from "../../system/connections/event-lab.ts";

describe("connection events", { timeout: 180_000 }, () => {
  const resources = new AsyncDisposableStack();
  let site: EventLab;
  const old = portsFrom(20_000, 20);
  const runFile = () => runFileIn(site.lab.fixture.lab.directory.data("vm-a"));
  const savedRun = async () => JSON.parse(readFileSync(runFile(), "utf8"));

  async function restartAgent(meanwhile: () => unknown, cause: "agent-down" | "host-lost" = "agent-down") {
    await eventually(savedRun).toMatchObject({ isRecovered: true });
    await site.lab.kill("vm-a");
    const downMs = Date.now();
    await meanwhile();
    await site.lab.restart("vm-a");
    await site.expectGap(cause, downMs);
  }

  async function restartCoordinator(settings: object): Promise<void> {
    site.configure("coordinator1", settings);
    await site.lab.restart("coordinator1");
  }

  beforeAll(async () => {
    site = await startEventLab("event-outages", {}, resources);
  }, 180_000);
  afterAll(() => resources.disposeAsync());

  it("keep their ids if the trackers are down when the agent starts (T2)", async () => {
    await site.open(old);
    await site.expectHistories(old, { opened: 20 });
    await restartAgent(() => Promise.all([site.lab.kill("tracker1"), site.client.call("end", [20_000], "close")]));
    await site.lab.restart("tracker1");
    await site.expectHistories(old, { opened: 19, "opened unknown": 1 });
  });

  it("keep their ids without the agent's file (T2)", async () => {
    await restartAgent(() => rmSync(runFile()));
    await site.client.call("end", [20_001], "close");
    await site.expectHistories(old, { opened: 18, "opened unknown": 1, "opened closed": 1 });
  });

  it("have a gap from the leader while an agent stays away, and keep ids that only the trackers have (T2)", async () => {
    await restartAgent(async () => {
      await site.expectGap("agent-down", Date.now());
      await site.expire();
    });
    await eventually(savedRun).toMatchObject({ isRecovered: true });
    await site.client.call("end", old.slice(2), "close");
    await site.expectHistories(old, { "opened unknown": 1, "opened closed": 19 });
  });

  it("end as lost if the last run had another kernel (T4)", async () => {
    await site.open([20_100]);
    await site.expectHistories([20_100], { opened: 1 });
    await restartAgent(async () => {
      await site.client.call("end", [20_100], "reset");
      const { mtime } = statSync(runFile());
      writeFileSync(runFile(), JSON.stringify({ ...(await savedRun()), kernel: "before the reboot" }));
      utimesSync(runFile(), mtime, mtime);
    }, "host-lost");
    await site.expectHistories([20_100], { "opened lost": 1 });
  });

  it("are turned off and on by a coordinator's setting alone", async () => {
    const names = ["timestamp", "acct"].map((name) => `net.netfilter.nf_conntrack_${name}`);
    const sysctls = async () => (await site.lab.fixture.exec("vm-a", "sysctl", "-n", ...names)).trim().split("\n");
    await restartCoordinator({ connectionEvents: false });
    await eventually(() => site.events().catch(String)).toMatch(/stream not found/);
    await site.open([20_200]);
    const offMs = Date.now();
    await eventually(sysctls).toEqual(["0", "0"]);
    site.forget();
    await restartCoordinator({ connectionEvents: true });
    await site.expectGap("stream-lost", offMs);
    await restartCoordinator({ connectionEvents: undefined });
    await site.open([20_201], "close");
    await site.expectHistories([20_200, 20_201], { found: 1, "opened closed": 1 });
    expect(await sysctls()).toEqual(["1", "1"]);
  });

  it("have gaps while the agent tracks only on demand (T3)", async () => {
    await restartAgent(() => site.configure("agent-vm-a", { tracking: "on-demand" }));
    await site.open([20_300], "close");
    const missedMs = Date.now();
    await site.lab.connected("vm-a");
    await site.lab.fixture.remap("vm-b", "no");
    await site.expectGap("tracking-paused", missedMs);
  });
});
