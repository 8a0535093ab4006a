/** What the console concludes from the cluster's lists. */

import { execFileSync } from "node:child_process";
import { hostname, userInfo } from "node:os";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { parsePolicy } from "../../../services/cli/console/command-line.ts";
import { commandLine, optionWords } from "../../../services/console/model/command-line.ts";
import { countText } from "../../../services/console/model/count.ts";
import { isNoOlder, merged, type Sample, samplesMax, samplesOf } from "../../../services/console/model/curve.ts";
import { connectionsByOwner, fleetOf, matching } from "../../../services/console/model/fleet.ts";
import { outlookOf } from "../../../services/console/model/outlook.ts";
import type { Tables } from "../../../services/console/model/tables.ts";
import { trafficOf } from "../../../services/console/model/traffic.ts";
import { defaultRequester } from "../../../src/cluster/rpc/client/baton-client.ts";
import { address, instance, remap, tablesOf } from "./rows.ts";

const [a, b, c] = [instance("vm-a"), instance("vm-b"), instance("vm-c")];
const atA = address("203.0.113.10", "vm-a");
const preparing = remap({ phase: "preparing", phaseAtMs: { preparing: 0 } });
const completed = remap({ phase: "completed", phaseAtMs: { ...remap().phaseAtMs, completed: 9_000 } });
const statesOf = (tables: Tables): string[] => fleetOf(tables).map(({ row, states }) => `${row.name} ${states}`);

describe("the fleet", () => {
  it("sorts the addresses of an instance, which arrive in any order", () => {
    const [own] = fleetOf(tablesOf([a], [atA, address("203.0.113.9", "vm-a")]));
    expect(own?.holdings).toMatchObject([{ address: "203.0.113.9" }, { address: "203.0.113.10" }]);
  });

  it("follows a remap before the list of addresses is read again", () => {
    const during = (one: typeof preparing): string[] => statesOf(tablesOf([c, b, a], [atA], [one]));
    expect(during(preparing)).toEqual(["vm-a draining,serving", "vm-b serving", "vm-c free"]);
    expect(during(remap())).toEqual(["vm-a draining", "vm-b serving", "vm-c free"]);
    expect(during(completed)).toEqual(["vm-a free", "vm-b serving", "vm-c free"]);
  });

  it("ignores a remap that is older than the list, and one that moved only ports", () => {
    expect(statesOf(tablesOf([a, b], [{ ...atA, generation: 3 }], [completed]))).toEqual(["vm-a serving", "vm-b free"]);
    const ofPorts = { ...completed, policy: { ...completed.policy, ports: ["tcp/443" as const] } };
    expect(statesOf(tablesOf([a], [atA], [ofPorts]))).toEqual(["vm-a serving"]);
  });

  it("calls no instance free that has a port, relays, or has a floating address's connections", () => {
    const ports = [{ port: "tcp/443" as const, instance: "vm-b", private: "10.0.0.2" }];
    const host = { instance: "vm-d", connected: true, holds: false, connectionsLeft: 1, ownAddresses: [] };
    const floating = new Map([["10.0.1.100", { address: "10.0.1.100", hosts: [host] }]]);
    const tables = { ...tablesOf([a, b, c, instance("vm-d")], [{ ...atA, ports, relay: "vm-c" }]), floating };
    expect(matching(fleetOf(tables), "", "free")).toEqual([]);
  });

  it("puts an instance in trouble first, and does not call it free", () => {
    expect(statesOf(tablesOf([a, instance("vm-z", { connected: false })], []))).toEqual(["vm-z trouble", "vm-a free"]);
  });

  it("does not put a holder in trouble because its standby is away", () => {
    const troubles = ["203.0.113.10 has no healthy standby: vm-b is not connected"];
    expect(fleetOf(tablesOf([instance("vm-a", { troubles, troubleCauses: ["no-standby"] })], [atA]))).toMatchObject([
      { states: ["serving"], risks: troubles },
    ]);
  });

  it("shows 0 connections only if that is exact", () => {
    expect(countText(0, [{}], true)).toBe("0");
    expect(countText(0, [{}], false)).toBeUndefined();
    expect(countText(0, [{ flowsUnknown: true }], true)).toBeUndefined();
    expect(countText(7, [{ flowsOnDemand: true }], true)).toBe("about 7");
  });

  it("shows cordons and standbys, a failing check as trouble, and finds a group", () => {
    const grouped = { ...atA, group: "web", standbys: ["vm-b", "vm-c"] };
    const failing = remap({ checks: [{ check: "tcp:80", passing: false, message: "refused" }] });
    const tables = tablesOf([a, b, { ...c, cordoned: true }], [grouped], [failing]);
    expect(statesOf(tables)).toEqual(["vm-b trouble,serving", "vm-a draining", "vm-c free,cordoned"]);
    expect(fleetOf(tables).map(({ standbyOf }) => standbyOf)).toEqual([[], [], [atA.address]]);
    expect(matching(fleetOf(tables), "web", "").map(({ row }) => row.name)).toEqual(["vm-b"]);
  });

  it("finds both sides of a drain by its address, and adds up an instance's connections", () => {
    const connections = new Map([
      ["203.0.113.10", { "vm-a": 60, "vm-b": 30 }],
      ["203.0.113.11", { "vm-b": 5 }],
    ]) as Tables["connections"];
    const found = matching(fleetOf(tablesOf([a, b, c], [atA], [remap()])), " 113.10", "");
    const counts = connectionsByOwner(connections);
    expect(found.map(({ row }) => `${row.name} ${counts.get(row.name)}`)).toEqual(["vm-a 60", "vm-b 35"]);
  });
});

describe("the curve of a remap", () => {
  it("has no sample while nobody has counted the source's connections", () => {
    expect(samplesOf(remap({ flowsUnknown: true }), 2_000)).toEqual([]);
  });

  it("begins at the switch and ends with the remap, whenever the console hears of it", () => {
    expect(samplesOf(preparing, 500)).toEqual([]);
    expect(samplesOf(completed, 99_000)).toEqual([
      [1_000, 100, 0],
      [9_000, 60, 30],
    ]);
  });

  it("stays bounded, and keeps both ends and its shape", () => {
    let curve: readonly Sample[] = [];
    for (let second = 0; second <= 5_000; second++) curve = merged(curve, [[second * 1_000, 5_000 - second, second]]);
    expect(curve.length).toBeLessThanOrEqual(samplesMax);
    expect([curve[0], curve.at(-1)]).toEqual([
      [0, 5_000, 0],
      [5_000_000, 0, 5_000],
    ]);
    const gapsMs = curve.slice(1).map(([atMs], index) => atMs - (curve[index]?.[0] ?? 0));
    expect(Math.max(...gapsMs)).toBeLessThan(5_000_000 / 50);
  });

  it("takes no state that has arrived late", () => {
    expect([isNoOlder(preparing, remap()), isNoOlder(completed, remap())]).toEqual([false, true]);
    expect(isNoOlder(remap({ followed: { packets: 9, bytes: 900 } }), remap())).toBe(false);
  });
});

describe("the ways of the packets", () => {
  const owners = { "vm-a": 60, "vm-b": 20 };

  it("lead to the source before the flip, and through the target after it", () => {
    expect(trafficOf(preparing, owners)).toEqual({ old: 60, fresh: 0, toSource: { old: 60, fresh: 0 } });
    const both = { old: 60, fresh: 30 };
    expect(trafficOf(remap(), owners)).toEqual({ ...both, toTarget: both, channel: { old: 60, fresh: 0 } });
  });

  it("lead through the source if it steers", () => {
    const traffic = trafficOf(remap({ policy: { ...remap().policy, steer: "source" } }), owners);
    expect(traffic).toEqual({ old: 60, fresh: 30, toSource: { old: 60, fresh: 30 }, channel: { old: 0, fresh: 30 } });
  });
});

describe("the end of a drain", () => {
  const cutAfter = (deadlineMs: number) => remap({ policy: { ...remap().policy, deadlineMs, onDeadline: "cut" } });

  it("is that of the last remap, and unknown if one has no end", () => {
    expect(outlookOf([cutAfter(9_000), cutAfter(5_000)], 2_000)).toEqual({ kind: "deadline", atMs: 10_000 });
    expect(outlookOf([cutAfter(9_000), remap()], 2_000)).toEqual({ kind: "unknown" });
  });

  it("is the leader's estimate, unless a cut comes first or something holds the drain", () => {
    const estimate = { endsAtMs: 7_000 };
    const kindOf = (one: ReturnType<typeof remap>): string => outlookOf([one], 2_000).kind;
    expect(outlookOf([{ ...cutAfter(9_000), estimate }], 2_000)).toEqual({ kind: "estimated", atMs: 7_000 });
    expect(kindOf({ ...cutAfter(3_000), estimate })).toBe("deadline");
    expect(kindOf(remap({ estimate: {} }))).toBe("steady");
    expect(kindOf(remap({ estimate, policy: { ...remap().policy, sharePercent: 10 } }))).toBe("shared");
    expect(kindOf(remap({ estimate, checks: [{ check: "tcp:80", passing: false, message: "" }] }))).toBe("unchecked");
  });
});

describe("the command line of a dialog", () => {
  it("reaches a program as the same words", () => {
    const words = ["remap", "2001:db8::1", "--check", "http:80/a?b=c&d", "it's", "$HOME", ""];
    const printed = execFileSync("sh", ["-c", `baton() { printf '%s\\n' "$@"; }; ${commandLine(words)}`]);
    expect(printed.toString().split("\n").slice(0, -1)).toEqual(words);
  });

  it("has the options from which the server makes the policy", () => {
    const words = optionWords({ "--deadline": " 30m ", "--on-deadline": "" }, " --no-follow  --port tcp/443");
    expect(words).toEqual(["--deadline", "30m", "--no-follow", "--port", "tcp/443"]);
    expect(parsePolicy(words)).toEqual({ deadlineMs: 1_800_000, follow: false, ports: ["tcp/443"] });
  });

  it.each([["--deadline", "soon"], ["--help"], ["--endpoint", "unix:/none"], ["vm-b"]])("refuses %s", (...words) => {
    expect(() => parsePolicy(words)).toThrow(/invalid|unknown option|too many arguments/);
  });
});

it.each([
  ["the only control host", { control: { need: "only", stopped: [], absent: [] } }, "free", "commands and connection"],
  ["needed for the majority", { control: { need: "majority", stopped: [], absent: [] } }, "needed", "no leader"],
  ["hosting shards", { shards: { leaving: 3, staying: 0 } }, "needed", "3 shards"],
] as const)("shows the verdict about an empty instance that is %s", (_what, duties, state, text) => {
  const [shown] = fleetOf(tablesOf([instance("vm-a")], []), { "vm-a": duties });
  expect(shown?.states).toEqual([state]);
  expect(JSON.stringify(shown?.verdict)).toContain(text);
});

it("names the account of a requester whose environment has no user", () => {
  onTestFinished(() => void vi.unstubAllEnvs());
  for (const name of ["USER", "SUDO_USER"]) vi.stubEnv(name, undefined);
  expect(defaultRequester()).toBe(`${userInfo().username}@${hostname()}`);
});
