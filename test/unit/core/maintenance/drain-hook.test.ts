/** When a draining host runs its hook, and what the drain says about the connections that stay. */
import { describe, expect, it } from "vitest";
import type { DrainStatus } from "../../../../src/core/api/drain.ts";
import { activityOfEntry, SocketActivity } from "../../../../src/core/maintenance/activity.ts";
import { isHookDue, ordersToFollow, type Side } from "../../../../src/core/maintenance/drain-hook.ts";
import { DrainNews } from "../../../../src/core/maintenance/drain-news.ts";
import { failsAtShutdown } from "../../../../src/core/maintenance/shutdown-hook.ts";
import { mayBeSwitchedOff } from "../../../../src/core/maintenance/verdict.ts";

describe("the hook of a drain (V32)", () => {
  it.each([
    [["served"], 999, false],
    [["served", "none", "unproven"], 1_000, true],
    [[], 1_000, true],
    [["served", "unknown"], 9_999, false],
    [["unknown"], 10_000, true],
    [["served", "pending"], 60_000, false],
    [["served", "refused"], 60_000, false],
    [["unanswered"], 60_000, false],
    [["at-source"], 60_000, false],
  ] as const)("with the evidence %j, %i ms after the move, is due: %s", (outcomes, sinceMs, isDue) => {
    const clients = outcomes.map((outcome) => ({ outcome }));
    expect(isHookDue(clients, sinceMs)).toBe(isDue);
  });

  const unused: Side = { order: undefined, holdsAddress: false, hasConnections: false, mayHaveUdpFlows: false };
  const ordered = (order: string): Side => ({ ...unused, order, hasConnections: true });

  it.each([
    ["runs for one kind of address", [ordered("a"), unused], [], ["a"]],
    ["runs once for both kinds", [ordered("a"), ordered("b")], ["earlier"], ["a", "b"]],
    ["does not run again if the second order comes later", [ordered("a"), ordered("b")], ["a"], []],
    [
      "waits while the host has an address of the other kind",
      [ordered("a"), { ...unused, holdsAddress: true }],
      [],
      [],
    ],
    ["waits for the other kind's order", [ordered("a"), { ...unused, hasConnections: true }], [], []],
    ["does not run without connections", [{ ...unused, order: "a" }], [], []],
  ] as const)("%s", (_name, sides, followed, expected) => {
    expect(ordersToFollow(sides, followed)).toEqual(expected);
  });

  it("waits for the UDP flows of both kinds of address, but only with afterUdpFlows", () => {
    const sides = [ordered("a"), { ...ordered("b"), mayHaveUdpFlows: true }];
    expect(ordersToFollow(sides, [], true)).toEqual([]);
    expect(ordersToFollow(sides, [])).toEqual(["a", "b"]);
    expect(ordersToFollow([ordered("a"), ordered("b")], [], true)).toEqual(["a", "b"]);
  });

  it.each([
    [["systemctl", "reload", "nginx"], true],
    [["/usr/bin/systemctl", "--no-block", "try-reload-or-restart", "nginx"], true],
    [["systemctl", "start", "let-go.service"], true],
    [["service", "haproxy", "reload"], true],
    [["sh", "-c", "nginx -t && systemctl reload nginx"], true],
    [["systemd-run", "--wait", "/usr/local/bin/let-go"], true],
    [["systemctl", "kill", "--signal=HUP", "nginx"], false],
    [["systemctl", "kill", "--signal=URG", "start-page"], false],
    [["sh", "-c", "systemctl is-active nginx && nginx -s reload"], false],
    [["docker", "exec", "web", "nginx", "-s", "reload"], false],
  ])("with the command %j fails at a shutdown: %s", (command, fails) => {
    expect(failsAtShutdown(command)).toBe(fails);
  });

  it("is no reason against the host if it fails", () => {
    const drainStatus = { hook: { state: "failed", message: "exit code 1" }, held: [], isSample: false } as const;
    const { reasons, notices } = mayBeSwitchedOff({ host: "vm-a", drainStatus });
    expect([reasons, notices]).toEqual([[], [expect.stringMatching(/vm-a has failed.*exit code 1/)]]);
    const news = new DrainNews("vm-a");
    expect(news.untold(notices)).toEqual(notices);
    expect(news.linesOf(drainStatus)).toEqual(notices);
    expect(news.untold(notices)).toEqual([]);
  });
});

describe("connections that stay (V33)", () => {
  const statusWith = (busy: number, vanished = 0): DrainStatus => ({
    hook: { state: "none", message: "" },
    held: [{ port: "tcp/443", program: "nginx", busy, idle: 0, vanished }],
    isSample: false,
  });

  it("are named once, with the reload before any reset, and again for another kind of client", () => {
    const news = new DrainNews("vm-a");
    expect(news.linesOf(statusWith(7)).join("\n")).toMatch(/nginx holds 7 .*7 busy.*reload nginx.*--on-deadline cut/s);
    expect(news.linesOf(statusWith(6))).toEqual([]);
    expect(news.linesOf(statusWith(6, 1)).join("\n")).toMatch(/6 busy, 1 vanished.*reload nginx.*--close-idle/s);
    expect(news.linesOf(statusWith(0, 1)).join("\n")).not.toContain("reload");
  });

  const adviceWith = (program: string, state: DrainStatus["hook"]["state"]): string => {
    const flows = { port: "udp/443", program, busy: 1, idle: 0, vanished: 0 } as const;
    const status = { hook: { state, message: "" }, held: [...statusWith(7).held, flows], isSample: false };
    return new DrainNews("vm-a").linesOf(status).join("\n");
  };

  it.each(["none", "waiting", "failed"] as const)(
    "get no advice to reload a holder of UDP flows (hook: %s)",
    (state) => {
      for (const program of ["nginx", ""]) {
        expect(adviceWith(program, state)).toContain("Don't reload nginx while it holds UDP flows");
        expect(adviceWith(program, state)).not.toContain("systemctl reload");
      }
      expect(adviceWith("unbound", state)).toContain("systemctl reload nginx");
    },
  );

  it("get the advice to reload when the UDP flows have ended", () => {
    const news = new DrainNews("vm-a");
    const tcp = statusWith(7);
    news.linesOf({ ...tcp, held: [...tcp.held, { port: "udp/443", program: "nginx", busy: 1, idle: 0, vanished: 0 }] });
    expect(news.linesOf(tcp).join("\n")).toContain("systemctl reload nginx");
  });

  it("get no advice to add an option that the drain has", () => {
    const news = new DrainNews("vm-a", { deadline: 90_000, onDeadline: "cut", closeIdle: 10_000 });
    expect(news.linesOf(statusWith(6, 1)).slice(2)).toEqual([expect.stringMatching(/^Wait for downloads/)]);
  });

  it("get no advice at a shutdown", () => {
    expect(new DrainNews("vm-a", { atShutdown: true }).linesOf(statusWith(7))).toHaveLength(2);
  });

  /** The client has been silent since the time 0. Returns its activity and the times of the keep-alive packets. */
  function watch(untilMs: number, { answersUntilMs = 0, mayAsk = true, unreadBytes = 0 }) {
    const activity = new SocketActivity();
    const result = { last: "", askedMs: [] as number[] };
    for (let nowMs = 0; nowMs <= untilMs; nowMs += 2_000) {
      const heardMs = result.askedMs.findLast((atMs) => atMs < answersUntilMs) ?? 0;
      const socket = { cookie: 1n, unanswered: 0, unreadBytes, heardAgoMs: nowMs - heardMs, silentMs: nowMs };
      const { judged, toAsk } = activity.note([socket], mayAsk, nowMs);
      if (toAsk.length > 0) result.askedMs.push(nowMs);
      result.last = judged[0]?.[1] ?? "";
    }
    return result;
  }

  it.each([
    [8_000, {}, "busy", []],
    [14_000, {}, "idle", [10_000, 12_000, 14_000]],
    [60_000, {}, "vanished", [10_000, 12_000, 14_000]],
    [100_000, { answersUntilMs: 100_000 }, "idle", [10_000, 70_000]],
    [80_000, { answersUntilMs: 20_000 }, "vanished", [10_000, 70_000, 72_000, 74_000]],
    [60_000, { mayAsk: false }, "idle", []],
    [60_000, { unreadBytes: 9 }, "idle", []],
  ])("after %i ms of silence with %j count as %s", (untilMs, options, last, askedMs) => {
    expect(watch(untilMs, options)).toEqual({ last, askedMs });
  });

  it.each([
    [{ timeoutSeconds: 995 }, "busy"],
    [{ timeoutSeconds: 900 }, "idle"],
    [{ timeoutSeconds: 290, unacknowledged: "reply" }, "vanished"],
    [{ timeoutSeconds: 290, unacknowledged: "original" }, "busy"],
  ] as const)("of a container with the entry %j count as %s", (record, expected) => {
    const entry = { record: { id: 1, ...record }, peer: "original" } as const;
    expect(activityOfEntry(entry, { established: 1_000, unacknowledged: 300 })).toBe(expected);
  });
});
