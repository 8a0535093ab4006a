/** The steps of a pair's drain and resume, one situation at a time. slow/sequences.test.ts mixes them. */
import { expect, onTestFinished, test, vi } from "vitest";
import { agentFolders } from "../../../services/agent/mirrored-folders.ts";
import { DrainRequestFile } from "../../../src/floating/planned/drain-request.ts";
import { writeAtOnce } from "../../../src/runtime/durable-file.ts";
import { FileMirror } from "../../../src/runtime/file-mirror.ts";
import { type PairSetup, SimulatedPair } from "../../support/simulated-pair.ts";
import { drain, resume, shutDown } from "../../support/simulated-pair-commands.ts";

function setUp(setup: Partial<PairSetup> = {}) {
  const pair = new SimulatedPair({ preempts: true, clients: "pool", pauseMs: 200, ...setup });
  onTestFinished(() => pair[Symbol.dispose]());
  const [first, second] = pair.hosts;
  return { pair, first, second };
}

const ending = (outcome: string, text: RegExp) => ({ outcome, text: expect.stringMatching(text) });

test("the second drain of an upgrade takes the address from a broken first host, and keeps it (Z27)", async () => {
  const { pair, first, second } = setUp();
  expect(await drain(pair, first)).toMatchObject({ outcome: "done" });
  first.fault = "firewall";
  expect(await resume(pair, first)).toMatchObject({ outcome: "done" });
  expect(await drain(pair, second)).toMatchObject(ending("failed", /has undone.*keeps them here.*10\.0\.1\.11/s));
  await resume(pair, second);
  pair.restartAgent(second);
  await pair.clock.advance(60_000);
  expect([pair.holder, pair.poolAt, second.isDrained]).toEqual([second, second, false]);

  first.fault = undefined;
  expect(await drain(pair, second)).toMatchObject({ outcome: "done" });
  pair.restartAgent(second);
  expect([pair.poolAt, second.holds]).toEqual([first, []]);
});

test("a drain does not say that it is undone while the address is away (Z27)", async () => {
  const { pair, first, second } = setUp({ clients: "short" });
  second.fault = "firewall";
  pair.clock.after(1_100, () => Object.assign(pair, { isBackupStuck: true }));
  const { outcome, text } = await drain(pair, first);
  expect([outcome, text]).toEqual(["failed", expect.stringMatching(/could not undo .* not got 10\.0\.1\.100 back/)]);
  expect(text).not.toContain("has undone");
});

test("an ordinary undo leaves keepalived's election alone (Z27)", async () => {
  const { pair, first, second } = setUp({ clients: "short", preempts: false });
  second.fault = "firewall";
  expect(await drain(pair, first)).toMatchObject(ending("failed", /holds its addresses again\.\nnew clients/));
  expect([pair.holder, first.holds, first.preferredUntilMs]).toEqual([first, [], 0]);
});

test("no address returns to a host whose server has stopped (Z27)", async () => {
  const { pair, first, second } = setUp({ pauseMs: 15_000 });
  second.fault = "firewall";
  pair.clock.after(5_000, () => Object.assign(first, { fault: "server" }));
  expect(await drain(pair, first)).toMatchObject(ending("failed", /stays drained/));
  expect([pair.holder, first.isDrained]).toEqual([second, true]);
});

test.each(["hook", "cut"] as const)(
  "a drain waits for the idle clients of its %s, also when repeated (V34)",
  async (closer) => {
    const { pair, first, second } = setUp({ pauseMs: 15_000 });
    second.fault = "firewall";
    expect(await drain(pair, first, { closer, interruptMs: 6_000 })).toMatchObject(
      ending("interrupted", /stays drained/),
    );
    expect(await drain(pair, first, { closer })).toMatchObject(ending("failed", /has undone/));
    expect([pair.holder, pair.failedRequests]).toEqual([first, 1]);
  },
);

test.each<[string, Partial<PairSetup>, number, number]>([
  ["no connection", { clients: "none" }, 1_400, 2_000],
  ["busy clients", {}, 4_000, 4_500],
  ["clients that return after 15 s", { pauseMs: 15_000 }, 15_000, 15_500],
  ["clients that never return", { pauseMs: 3_600_000 }, 32_000, 32_500],
])("a drain with %s waits only as long as it must (V34)", async (_, setup, minMs, maxMs) => {
  const { pair, first } = setUp(setup);
  const { outcome, tookMs } = await drain(pair, first);
  expect([outcome, Math.min(Math.max(tookMs, minMs), maxMs)]).toEqual(["done", tookMs]);
});

test("a shutdown waits for no client (V34)", async () => {
  const { pair, first, second } = setUp({ pauseMs: 15_000 });
  second.fault = "firewall";
  const { outcome, tookMs } = await shutDown(pair, first);
  expect([outcome, tookMs < 2_000, pair.holder]).toEqual(["done", true, second]);
});

test("a resume whose clients fail drains the host again, also after Ctrl-C (V14)", async () => {
  const { pair, first, second } = setUp({ clients: "short" });
  await drain(pair, first);
  first.fault = "firewall";
  expect(await resume(pair, first, { interruptMs: 3_400 })).toMatchObject(ending("failed", /has undone the resume/));
  expect([pair.holder, first.isDrained]).toEqual([second, true]);
});

test("a resume is refused while the server is stopped, and a drain while the peer is drained (Z12, Z20)", async () => {
  const { pair, first, second } = setUp();
  await drain(pair, first);
  first.fault = "server";
  expect(await resume(pair, first)).toMatchObject(ending("refused", /nothing listens .* stays drained/));
  expect(await drain(pair, second)).toMatchObject(ending("refused", /This host is not drained.*is drained/s));
  expect([pair.holder, first.isDrained, second.isDrained]).toEqual([second, true, false]);
});

test("a drain is undone if no peer takes over, or if the peer dies (Z13)", async () => {
  const { pair, first, second } = setUp({ pauseMs: 15_000 });
  pair.isBackupStuck = true;
  expect(await drain(pair, first)).toMatchObject(ending("failed", /has undone.*no peer has taken/s));
  pair.isBackupStuck = false;
  pair.clock.after(1_500, () => pair.switchOff(second));
  expect(await drain(pair, first)).toMatchObject(ending("failed", /has undone.*no peer holds/s));
  expect([pair.holder, first.isDrained]).toEqual([first, false]);
});

test("a shutdown whose drain fails does not pull the address back", async () => {
  const { pair, first } = setUp({ preempts: false });
  const { outcome, text } = await drain(pair, first, { atShutdown: true, interruptMs: 500 });
  expect([outcome, text.includes("has undone"), first.isDrained]).toEqual(["interrupted", false, false]);
});

test("Ctrl-C during the move brings the address back, and leaves the later elections to keepalived", async () => {
  const { pair, first, second } = setUp({ preempts: false, clients: "none" });
  pair.holder = second;
  await pair.clock.advance(50);
  const ended = await drain(pair, second, { interruptMs: 975 });
  expect(ended).toMatchObject(ending("interrupted", /has undone the drain: this host holds its addresses again\.$/));
  expect([ended.tookMs > 1_500, pair.holder, second.holds, first.holds]).toEqual([true, second, [], []]);
});

test("a repeated drain that is refused leaves the host drained", async () => {
  const { pair, first, second } = setUp();
  await drain(pair, first);
  pair.switchOff(second);
  expect(await drain(pair, first)).toMatchObject(ending("refused", /stays drained/));
  expect(first.isDrained).toBe(true);
});

test("a new drain request wakes the agent", async () => {
  const { first } = setUp();
  const requests = new DrainRequestFile(first);
  await using _mirror = await FileMirror.open(agentFolders(first.stateDirectory), { warn: () => undefined });
  const onChange = vi.fn();
  using _watch = requests.watch(onChange);
  writeAtOnce(requests.path, "{}");
  await vi.waitFor(() => expect(onChange).toHaveBeenCalled(), { timeout: 20_000 });
});
