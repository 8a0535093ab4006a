/**
 * Floating addresses with keepalived's `virtual_server`, on Debian 12's kernel in QEMU. It needs what debian.test.ts needs.
 * Each test continues the one before.
 */
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import type { ListedAddress } from "../../system/floating/site.ts";
import type { Conversations } from "../../system/translated/conversations.ts";
import { DirectorPair, floating, type Host, hosts } from "./director-pair.ts";
import { stepMs } from "./machine.ts";
import { systemUnderTest } from "./system.ts";

vi.setConfig({ testTimeout: 2 * stepMs, hookTimeout: 2 * stepMs });

describe("a pair with virtual servers, with direct routing and with NAT", () => {
  let pair: DirectorPair;
  let old: Conversations;
  let fresh: Conversations;

  /** Expects so many connections and flows of each address, and no fault. */
  const expectCount = (host: Host, connectionsHere: number) =>
    vi.waitFor(
      async () => {
        const listed: ListedAddress[] = JSON.parse(await pair.run(host, "baton floating list --json || true"));
        expect(listed).toMatchObject(floating.map(() => ({ connectionsHere, letGo: [], peers: [{ healthy: true }] })));
      },
      { timeout: stepMs / 4 },
    );
  const serverResets = async () => {
    const heard = [...(await pair.ends.DR.call("heardBy", "DR")), ...(await pair.ends.NAT.call("heardBy", "NAT"))];
    return heard.filter((text) => text === "ECONNRESET").length;
  };

  beforeAll(async () => {
    pair = await DirectorPair.start(await systemUnderTest());
  });

  afterAll(() => pair?.[Symbol.asyncDispose]());

  it("counts connections that are older than baton", async () => {
    old = await pair.open();
    await pair.startAgents();
    await old.expectAnswers("at rest");
    await expectCount("lb1", 4);
  });

  it("keeps them at the old holder, and gives new ones to the new holder", async () => {
    await pair.move("lb2");
    for (const method of ["DR", "NAT"] as const) await pair.ends[method].call("push", "news");
    await old.expectHeard("news");
    fresh = await pair.open();
    for (const group of [old, fresh]) await group.expectAnswers("moved");
    await expectCount("lb1", 4);
    for (const group of [old, fresh]) await group.expectAnswers("later");
    expect((await pair.run("lb2", "cat /proc/net/ip_vs_conn")).match(/^(TCP|UDP)/gm)).toHaveLength(8);
  });

  it("resets clients and real servers at a cut", async () => {
    expect(await pair.run("lb1", "baton floating wait --deadline 1s --on-deadline cut")).toMatch(
      /8 connections were cut/,
    );
    await old.expectReset();
    await vi.waitFor(async () => expect(await serverResets()).toBe(4), { timeout: stepMs / 10 });
    await expectCount("lb1", 0);
    await fresh.expectAnswers("not cut");
  });

  it("drains beside the sync daemon, and cuts only what the holder does not know", async () => {
    await pair.startSyncDaemons();
    const copied = await pair.open(["tcp"]);
    await pair.run("lb1", "until [ $(grep -c 'ESTABLISHED SYNC' /proc/net/ip_vs_conn_sync) = 4 ]; do sleep 0.5; done");
    // The first move has lowered the priority of lb1, as a failed check does.
    const drain = pair.run("lb2", "baton floating drain --ignore-checks --deadline 12s --on-deadline cut");
    await Promise.race([drain, pair.untilHeldBy("lb1")]);
    const later = await pair.open(["tcp"]);
    for (const group of [fresh, copied]) await group.expectAnswers("drained");
    expect(await drain).toMatch(/8 connections were cut/);
    await fresh.expectReset();
    for (const group of [copied, later]) await group.expectAnswers("not cut");
    await pair.run("lb2", "baton floating resume");
    await pair.untilHeldBy("lb2");
    for (const group of [copied, later]) await group.expectAnswers("resumed");
  });

  it("loses its connections in a move without baton", async () => {
    await pair.machine.run("systemctl stop agent-lb1 agent-lb2");
    // The rule stops the sync daemon's messages.
    const rules = "flush ruleset; table ip t { chain c { type filter hook input priority 0; udp dport 8848 drop; }; }";
    for (const host of hosts) await pair.run(host, `nft '${rules}'`);
    const group = await pair.open(["tcp"]);
    await pair.move("lb1");
    await group.say("moved");
    await group.expectReset();
  });
});
