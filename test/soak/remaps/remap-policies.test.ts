/** How a remap's policy treats connections that don't end by themselves (SPEC R3, R4, R11). */

import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import type { KindSummary } from "../../../services/lab/traffic/protocol.ts";
import { none } from "../../support/none.ts";
import { greetOnce, readGreeting } from "../../system/greetings.ts";
import { kernelState } from "../../system/kernel-state.ts";
import { clientAddress, LabFixture, publicAddress, until } from "../../system/lab-fixture.ts";
import { Outside } from "../../system/outside.ts";

const count = 6;
const exitRefused = 3;
const resetMs = 5_000;
/** Leaves time for a command before the deadline, also on a busy machine. */
const deadlineMs = 12_000;

describe("the policy of a remap", () => {
  let fixture: LabFixture;
  let client: Client;
  let holder: "vm-a" | "vm-b" = "vm-a";

  beforeAll(async () => {
    fixture = await LabFixture.start("policies");
    client = fixture.client();
  });

  afterAll(async () => {
    await fixture?.[Symbol.asyncDispose]();
  });

  it("cut resets all remaining connections at the deadline, including silent ones", async () => {
    await open("cut");
    const remap = await move("draining", "--deadline", `${deadlineMs}ms`, "--on-deadline", "cut");
    await expectOpen("cut");
    const done = await fixture.follow(remap.id, (now) => now.phase === "completed");
    expect(done).toMatchObject({
      outcome: "cut",
      flows: { atSwitch: 2 * count, cut: 2 * count, remaining: 0, closed: 0 },
    });
    await expectReset("cut");
    const drained = Date.parse(done.phaseAt["finalizing"] ?? "") - Date.parse(done.phaseAt["draining"] ?? "");
    expect(drained).toBeGreaterThanOrEqual(deadlineMs);
  });

  it("wait continues after the deadline, and reports that", async () => {
    await open("wait");
    const remap = await move("draining", "--deadline", "500ms", "--on-deadline", "wait");
    const late = await fixture.follow(remap.id, (now) =>
      now.waitingFor.some(({ what }) => what.includes("past the deadline")),
    );
    expect(late.phase).toBe("draining");
    await expectOpen("wait");
    await client.close("wait");
    expect(await fixture.follow(remap.id, (now) => now.phase === "completed")).toMatchObject({
      outcome: "completed",
      flows: { closed: 2 * count, cut: 0, lost: 0 },
    });
  });

  it("keep leaves the channel open after the deadline until an operator releases it; then silent clients learn of the end, too", async () => {
    await client.open({ group: "keep", kind: "echo", to: publicAddress, count });
    const remap = await move("draining", "--deadline", "1h", "--on-deadline", "keep");
    const early = await fixture.baton("remaps", "release", remap.id);
    expect(early).toMatchObject({ code: exitRefused, stderr: expect.stringContaining("WRONG_PHASE") });
    expect((await fixture.baton("remaps", "deadline", remap.id, "200ms")).code).toBe(0);
    await fixture.follow(remap.id, (now) => now.waitingFor.some(({ what }) => what.includes("release or cut")));
    await expectOpen("keep");
    expect((await fixture.baton("remaps", "release", remap.id)).code).toBe(0);
    expect(await fixture.follow(remap.id, (now) => now.phase === "completed")).toMatchObject({
      outcome: "completed",
      flows: { lost: count, remaining: 0, cut: 0 },
    });
    await expectReset("keep");
    await until("the source to close its sockets", resetMs, async () => (await externalSockets(remap.source)) === 0);
  });

  it("a deadline can be changed and removed during the drain", async () => {
    await open("moved");
    const remap = await move("draining", "--deadline", `${deadlineMs}ms`, "--on-deadline", "cut");
    const removed = await fixture.baton("remaps", "deadline", remap.id, "none");
    expect(removed).toMatchObject({ code: 0, json: [{ policy: { onDeadline: "cut" } }] });
    expect(removed.json[0]).not.toHaveProperty("policy.deadline");
    const pastMs = Date.parse((await fixture.show(remap.id)).phaseAt["draining"] ?? "") + deadlineMs + 1_000;
    await until("the first deadline to pass", 2 * deadlineMs, () => Date.now() > pastMs);
    await expectOpen("moved");
    expect((await fixture.baton("remaps", "deadline", remap.id, "400d")).code).not.toBe(0);
    expect((await fixture.baton("remaps", "deadline", remap.id, "200ms")).code).toBe(0);
    await fixture.follow(remap.id, (now) => now.phase === "completed");
    await expectReset("moved");
  });

  it("a manual cut ends a drain without a deadline", async () => {
    await open("by-hand");
    const remap = await move("draining");
    expect((await fixture.baton("remaps", "cut", remap.id, "--yes")).code).toBe(0);
    expect(await fixture.follow(remap.id, (now) => now.phase === "completed")).toMatchObject({
      outcome: "cut",
      flows: { cut: 2 * count, closed: 0, lost: 0 },
    });
    await expectReset("by-hand");
  });

  it("no-follow breaks all open connections at once, and opens no channel", async () => {
    await open("broken");
    const done = await move("completed", "--no-follow");
    expect(done).toMatchObject({ phase: "completed", flows: { cut: 2 * count }, followed: { packets: 0 } });
    expect(done.channel).toBeUndefined();
    expect(done.phaseAt["draining"]).toBeUndefined();
    await expectReset("broken");
    const [fresh] = await client.open({ group: "fresh", kind: "echo", to: publicAddress, count });
    expect(fresh).toMatchObject({ states: { open: count }, servers: { [holder]: count } });
    await client.close("fresh");
  });

  it("affinity leads a client's new connections to the source as long as it has others there, and for the time of grace (D29)", async () => {
    await client.open({ group: "session", kind: "echo", to: publicAddress, count });
    const remap = await move("draining", "--affinity", "client", "--affinity-grace", "3s", "--linger", "1s");
    expect(remap).toMatchObject({ policy: { affinity: "client", affinityGrace: 3_000 } });
    const together = await client.open({ group: "session-2", kind: "push", to: publicAddress, count, intervalMs: 50 });
    expect(together).toMatchObject([{ states: { open: count }, servers: { [remap.source]: count }, failures: none }]);
    await client.close("session");
    await client.close("session-2");
    expect(await serverOfNew("grace")).toBe(remap.source);
    const done = await fixture.follow(remap.id, (now) => now.phase === "completed");
    expect(done).toMatchObject({ outcome: "completed", flows: { remaining: 0, lost: 0 } });
    expect(await serverOfNew("later")).toBe(remap.target);
  });

  it("a connection to a port on which only the source listens goes to the source while it drains (D22)", async () => {
    await client.open({ group: "control", kind: "echo", to: publicAddress, count: 1 });
    const remap = await move("draining");
    const port = 6_100;
    const listening = fixture.exec(remap.source, process.execPath, "-e", greetOnce(port, remap.source));
    const greeting = await fixture.exec("client1", process.execPath, "-e", readGreeting(publicAddress, port));
    expect(greeting.trim()).toBe(remap.source);
    await listening;
    const refused = await fixture.exec("client1", process.execPath, "-e", readGreeting(publicAddress, port + 1, 0));
    expect(refused.trim()).toBe("ECONNREFUSED");
    await client.close("control");
    await fixture.follow(remap.id, (now) => now.phase === "completed");
  });

  it("linger is the time without any activity after which the drain ends, whatever the source asks outside (D21)", async () => {
    await open("lingering");
    const remap = await move("draining", "--linger", "3s");
    // What the source itself opens during the drain does not prolong it (SPEC D21).
    await using outside = await Outside.start(fixture);
    const isTalking = await outside.talks(remap.source, remap.sourcePrivate);
    const closedMs = Date.now();
    await client.close("lingering");
    await fixture.follow(remap.id, (now) => now.phase !== "draining");
    expect(isTalking()).toBe(true);
    const done = await fixture.follow(remap.id, (now) => now.phase === "completed");
    expect(Date.parse(done.phaseAt["finalizing"] ?? "") - closedMs).toBeGreaterThanOrEqual(3_000);
  });

  it("leaves nothing in the kernels, whatever it was", async () => {
    for (const host of ["vm-a", "vm-b"]) {
      const { nftables, rules } = await kernelState(fixture, host);
      expect(`${nftables}${rules}`).not.toMatch(/_link_|fwmark/);
    }
  });

  /** Opens silent connections, and others that receive data all the time. */
  async function open(group: string): Promise<void> {
    await client.open({ group, kind: "echo", to: publicAddress, count });
    await client.open({ group, kind: "push", to: publicAddress, count, intervalMs: 50 });
    await expectOpen(group);
  }

  async function move(wait: "draining" | "completed", ...policy: readonly string[]) {
    holder = holder === "vm-a" ? "vm-b" : "vm-a";
    return await fixture.remap(holder, wait, ...policy);
  }

  /** Opens one connection and closes it again. */
  async function serverOfNew(group: string): Promise<string | undefined> {
    const [kind] = await client.open({ group, kind: "echo", to: publicAddress, count: 1 });
    await client.close(group);
    return Object.keys(kind?.servers ?? {})[0];
  }

  async function expectOpen(group: string): Promise<void> {
    const kinds = (await client.ping(group)).filter((kind) => kind.group === group);
    for (const kind of kinds) expect(kind, kind.kind).toMatchObject({ states: { open: count }, failures: none });
  }

  async function expectReset(group: string): Promise<void> {
    await until("all connections to be reset", resetMs, async () =>
      (await kindsOf(group)).every((kind) => (kind.states.failed ?? 0) === count),
    );
    for (const kind of await kindsOf(group)) expect(kind.failures, kind.kind).toEqual({ reset: count });
  }

  async function kindsOf(group: string): Promise<readonly KindSummary[]> {
    return (await client.report({ group })).kinds;
  }

  async function externalSockets(host: string): Promise<number> {
    const listed = await fixture.exec(host, "ss", "-Htn", "state", "established", "dst", clientAddress);
    return listed.split("\n").filter(Boolean).length;
  }
});
