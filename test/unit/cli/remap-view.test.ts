import { describe, expect, it } from "vitest";
import { advanceView, type LiveView, liveFrame, phaseChangeLine } from "../../../services/cli/render/live.ts";
import { previewDetails, previewJson, remapDetails, remapTable } from "../../../services/cli/render/remap.ts";
import { type Line, renderLines } from "../../../services/cli/render/text.ts";
import { remapFromProto, remapToProto } from "../../../src/cluster/rpc/codec/remap-codec.ts";
import { hasReached } from "../../../src/core/api/goal.ts";
import { defaultPolicy } from "../../../src/core/api/policy.ts";
import type { Remap, RemapPreview } from "../../../src/core/api/remap.ts";
import { remapToJson } from "../../../src/core/api/remap-json.ts";
import {
  abortedRemap,
  cutRemap,
  drainingRemap,
  freshRemap,
  gradualRemap,
  ip,
  startMs,
} from "../cluster/rpc/remap-samples.ts";

const plainText = { colours: false, width: 0 };
const text = (lines: readonly Line[]) => `\n${renderLines(lines, plainText).join("\n")}\n`;
const frame = (remap: Remap, nowMs: number) => text(liveFrame(advanceView(undefined, remap, nowMs), nowMs));

describe("the live view", () => {
  it("shows a new remap", () => {
    const waiting: Remap = {
      ...freshRemap,
      waitingFor: [{ node: "gw1", sinceMs: startMs, what: "the proof of link 5" }],
    };
    expect(frame(waiting, startMs + 250)).toMatchInlineSnapshot(`
      "
      203.0.113.10  vm-a → vm-b  remap r1, generation 2
      ⠹ preparing 250 ms  · arming  · switching  · draining  · finalizing  · completed
      waiting for   gw1, 250 ms: the proof of link 5
      "
    `);
  });

  it("shows checks, both sides of a share, and who keeps the source busy", () => {
    expect(frame(gradualRemap, startMs + 30_000)).toMatchInlineSnapshot(`
      "
      203.0.113.10  vm-a → vm-b  remap r1, generation 2
      ✓ preparing 400 ms  ✓ arming 120 ms  ✓ switching 23 ms  ⠋ draining 29.5 s  · finalizing  · completed
      drained       █████████████████████░░░░░░░░░ 71%, 57 still open
      connections   200 at the switch, 57 still open, 141 ended, 2 superseded
      followed      1.20 GB in 34,123 packets
      new at vm-b   1,204 connections
      first client  unknown, because vm-b has not reported its clients
      measured      switch 12 ms, longest silence 4 ms
      channel       direct, packets of up to 1500 bytes, tested with 1500 bytes
      check         primary fails: the command exited with code 1
      share         0% of new connections go to vm-b, on a ramp to 0%
      at vm-a       1,804 new TCP connections, 0 refusals, 2 resets
      at vm-b       196 new TCP connections, 1 refusal, 41 resets
      by port       tcp/1883: 57
      by network    198.51.100.0/24: 57
      by age        over 1d: 57
      end           in about 1m, from how the connections have fallen
      warning       vm-a has clients at tcp/8080, but nothing listens there at vm-b
      "
    `);
  });

  it("says where the packets of a stalled drain are lost (R20)", () => {
    const stalled = { ...drainingRemap, stall: { place: "in-source", message: "answers are lost in vm-a" } };
    expect(frame(stalled, startMs)).toContain("\nstalled       answers are lost in vm-a\n");
    expect(text([phaseChangeLine(stalled)])).toContain("57 of 200 open: answers are lost in vm-a");
  });

  it("shows the progress of a drain, its measurements and the next phases", () => {
    expect(frame(drainingRemap, startMs + 12_843)).toMatchInlineSnapshot(`
      "
      203.0.113.10  vm-a → vm-b  remap r1, generation 2
      ✓ preparing 400 ms  ✓ arming 120 ms  ✓ switching 23 ms  ⠇ draining 12.3 s  · finalizing  · completed
      drained       █████████████████████░░░░░░░░░ 71%, 57 still open
      connections   200 at the switch, 57 still open, 141 ended, 2 superseded
      followed      1.20 GB in 34,123 packets
      new at vm-b   1,204 connections
      first client  unknown, because vm-b has not reported its clients
      measured      switch 12 ms, longest silence 4 ms
      channel       direct, packets of up to 1500 bytes, tested with 1500 bytes
      deadline      in 29m48s, then wait
      "
    `);
  });

  it("shows a completed remap", () => {
    expect(frame(cutRemap, startMs + 70_000)).toMatchInlineSnapshot(`
      "
      203.0.113.10  vm-a → vm-b  remap r1, generation 2
      ✓ preparing 400 ms  ✓ arming 120 ms  ✓ switching 23 ms  ✓ draining 59.5 s  ✓ finalizing 100 ms  ✓ completed (cut)
      connections   200 at the switch, 141 ended, 2 superseded, 57 cut
      followed      1.20 GB in 34,123 packets
      new at vm-b   1,204 connections
      first client  unknown, because vm-b has not reported its clients
      measured      switch 12 ms, longest silence 4 ms
      channel       direct, packets of up to 1500 bytes, tested with 1500 bytes
      waiting for   gw1, 1m10s: its acknowledgement
      error         NODE_TIMEOUT: gw1 is silent
      "
    `);
  });

  it("shows why a remap was aborted", () => {
    expect(frame(abortedRemap, startMs + 70_000)).toMatchInlineSnapshot(`
      "
      203.0.113.10  vm-a → vm-b  remap r1, generation 2
      ✓ preparing 1.0 s  ✓ aborting 500 ms  ✗ aborted
      error         CHANNEL_UNPROVEN: no proof came back: check the firewall between vm-a and vm-b
      "
    `);
  });

  it("shows the average throughput of followed bytes over the last five seconds", () => {
    let view: LiveView | undefined;
    const bytesAt = (seconds: number) => BigInt(seconds <= 10 ? 0 : (seconds - 10) * 2_000_000);
    for (let seconds = 0; seconds <= 20; seconds++) {
      const followed = { packets: 1n, bytes: bytesAt(seconds) };
      view = advanceView(view, { ...drainingRemap, followed }, startMs + seconds * 1_000);
    }
    if (view === undefined) expect.fail();
    expect(text(liveFrame(view, startMs + 20_000))).toContain("followed      20.0 MB in 1 packet, 2.00 MB/s\n");
    expect(view.samples).toHaveLength(6);
  });

  it("shows that the deadline has passed", () => {
    const kept: Remap = { ...drainingRemap, policy: { ...defaultPolicy, deadlineMs: 1_000, onDeadline: "keep" } };
    expect(frame(kept, startMs + 4_543)).toContain("deadline      passed 3.0 s ago (keep)\n");
  });

  it("shows an elapsed time of zero if the coordinator's clock is ahead", () => {
    expect(frame(freshRemap, startMs - 5_000)).toContain("preparing 0 ms");
  });

  it("lists five of the nodes that it waits for, and counts the others", () => {
    const waitingFor = Array.from({ length: 40 }, (_, i) => ({ node: `vm-${i}`, sinceMs: startMs, what: "its ack" }));
    const lines = frame({ ...freshRemap, waitingFor }, startMs).split("\n");
    expect(lines.filter((line) => line.startsWith("waiting for"))).toHaveLength(5);
    expect(lines.at(-2)).toBe("              and 35 more");
  });

  it("is one line per phase if the output cannot be redrawn", () => {
    const lines = [freshRemap, drainingRemap, cutRemap, abortedRemap].map(phaseChangeLine);
    expect(text(lines)).toMatchInlineSnapshot(`
      "
      203.0.113.10 vm-a → vm-b: preparing
      203.0.113.10 vm-a → vm-b: draining, 57 of 200 open
      203.0.113.10 vm-a → vm-b: completed (cut), 0 of 200 open, 57 connections cut: gw1 is silent
      203.0.113.10 vm-a → vm-b: aborted: no proof came back: check the firewall between vm-a and vm-b
      "
    `);
  });
});

describe("a watched remap", () => {
  it("has reached `draining` in that phase and in all later ones", () => {
    const phases = [
      "preparing",
      "arming",
      "switching",
      "draining",
      "finalizing",
      "completed",
      "aborting",
      "aborted",
    ] as const;
    const reached = (goal: "draining" | "completed") =>
      phases.filter((phase) => hasReached({ ...freshRemap, phase }, goal));
    expect(reached("draining")).toEqual(["draining", "finalizing", "completed", "aborted"]);
    expect(reached("completed")).toEqual(["completed", "aborted"]);
  });
});

describe("rendered remaps", () => {
  it("are listed in the given order", () => {
    expect(text(remapTable([drainingRemap, cutRemap], startMs + 90_000))).toMatchInlineSnapshot(`
      "
      ID  ADDRESS       MOVE         PHASE              OPEN  STARTED
      r1  203.0.113.10  vm-a → vm-b  draining         57/200  1m30s ago
      r1  203.0.113.10  vm-a → vm-b  completed (cut)   0/200  1m30s ago
      "
    `);
    expect(text(remapTable([], startMs))).toContain("baton remap ADDRESS --to INSTANCE");
  });

  it("are shown with all details", () => {
    expect(text(remapDetails(cutRemap, startMs + 70_000))).toMatchInlineSnapshot(`
      "
      203.0.113.10  vm-a → vm-b  remap r1, generation 2
      private       10.77.0.11 → 10.77.0.12
      phase         completed (cut)
      times         preparing 400 ms, arming 120 ms, switching 23 ms, draining 59.5 s, finalizing 100 ms
      requested by  root@here
      policy        deadline 30m, then wait, linger 10.0 s, unknown follow, return channel, channel auto
      connections   200 at the switch, 141 ended, 2 superseded, 57 cut
      followed      1.20 GB in 34,123 packets
      new at vm-b   1,204 connections
      first client  unknown, because vm-b has not reported its clients
      measured      switch 12 ms, longest silence 4 ms
      channel       direct, packets of up to 1500 bytes, tested with 1500 bytes
      offline       vm-a: timed-out, not done within 60000 ms, ended by SIGTERM
      note          3 of the connections can't be reset
      waiting for   gw1, 1m10s: its acknowledgement
      error         NODE_TIMEOUT: gw1 is silent
      "
    `);
  });
});

describe("the preview of a remap", () => {
  const preview: RemapPreview = {
    address: ip("203.0.113.10"),
    source: "vm-a",
    target: "vm-b",
    targetPrivate: ip("10.77.0.12"),
    policy: { ...defaultPolicy, deadlineMs: 1_800_000, onDeadline: "cut", follow: false, offlineSource: true },
    channel: { kind: "vxlan", mtu: 1500, provenMtu: 0 },
    flows: 1_200,
    medianAgeMs: 3_000,
    oldestAgeMs: 7_200_000,
    refusals: [],
    mtu: { needed: 1500, carried: 1500, fits: true },
    remarks: ["vm-a holds 203.0.113.12 too"],
  };

  it("shows what the remap would do", () => {
    expect(text(previewDetails(preview))).toMatchInlineSnapshot(`
      "
      203.0.113.10  vm-a → vm-b
      private       vm-b gets the packets at 10.77.0.12
      connections   1,200 open now, median age 3.0 s, oldest 2h
      plan          New connections go to vm-b.
                    All open connections at vm-a break.
                    At the end, vm-a runs its offlineHook.
      packet size   connections send packets of up to 1500 bytes, and the channel carries up to 1500
      note          vm-a holds 203.0.113.12 too
      result        the remap can start
      "
    `);
  });

  it("explains each option in a sentence", () => {
    const policy = { ...preview.policy, follow: true, rampMs: 600_000, checks: ["tcp:80"] };
    const shown = text(previewDetails({ ...preview, policy }));
    for (const sentence of [
      "First, tcp:80 must pass at vm-b.",
      "At first, 0% of the new connections go to vm-b.",
      "That share rises to 100% within 10m.",
      "After 30m, baton resets the connections that are left.",
      "vm-b forwards old connections to vm-a through a tunnel of the kind vxlan",
    ])
      expect(shown).toContain(sentence);
  });

  it("shows every reason for a refusal", () => {
    const refused: RemapPreview = {
      address: preview.address,
      source: "vm-a",
      target: "vm-c",
      policy: defaultPolicy,
      flows: 0,
      refusals: [
        { code: "INSTANCE_DOWN", message: "the agent of vm-c is not connected: start it" },
        { code: "NO_FREE_PRIVATE", message: "vm-c has none left" },
      ],
    };
    expect(text(previewDetails(refused))).toMatchInlineSnapshot(`
      "
      203.0.113.10  vm-a → vm-c
      connections   0 open now
      plan          New connections go to vm-c.
                    Open connections keep working at vm-a until they end.
                    The remap ends 10.0 s after the last old connection.
                    There is no deadline.
      refused       INSTANCE_DOWN: the agent of vm-c is not connected: start it
      refused       NO_FREE_PRIVATE: vm-c has none left
      "
    `);
    expect(JSON.stringify(previewJson(refused))).toBe(
      '{"address":"203.0.113.10","source":"vm-a","target":"vm-c",' +
        '"policy":{"onDeadline":"wait","linger":10000,"unknown":"follow","return":"channel","channel":"auto",' +
        '"follow":true,"offlineSource":false,"udp":"follow,move:53","udpIdle":120000},"flows":0,"refusals":[' +
        '{"code":"INSTANCE_DOWN","message":"the agent of vm-c is not connected: start it"},' +
        '{"code":"NO_FREE_PRIVATE","message":"vm-c has none left"}]}',
    );
  });
});

it("a takeover is listed as a failover with its own time, also after gRPC and in JSON", () => {
  const takenOverAtMs = startMs - 15_000;
  const received = remapFromProto(remapToProto({ ...gradualRemap, takenOverAtMs }));
  const remap = received.ok ? received.value : expect.unreachable();
  expect(remapToJson(remap)["takenOverAt"]).toBe(new Date(takenOverAtMs).toISOString());
  expect(JSON.stringify(remapTable([remap], startMs))).toMatch(/15(\.0)? s ago, as a failover/);
  expect(JSON.stringify(remapDetails(remap, startMs))).not.toContain("switch 12 ms");
});
