import { expect, it } from "vitest";
import { FlowSummary, largestGroups } from "../../../../src/core/flow/flow-summary.ts";
import { ip } from "../../../support/flows.ts";
import { key } from "./kernel-records.ts";

const texts = (groups: readonly { name: string; flows: number }[]): string[] =>
  groups.map(({ name, flows }) => `${name}: ${flows}`);

it("a summary counts flows by port, network and age", () => {
  const summary = new FlowSummary(100_000_000);
  for (const [peer, port, ageMs] of [
    ["2001:db8:1:2::1", 81, 86_400_000],
    ["198.51.100.2", 82, 60_000],
    ["198.51.100.200", 82, 59_999],
    ["198.51.100.3", 80, 0],
  ] as const)
    summary.add({ key: { ...key, peer: ip(peer), port }, openedAtMs: 100_000_000 - ageMs });
  const { ports, networks, ages } = summary.groups();
  expect(texts(ports)).toEqual(["tcp/82: 2", "tcp/80: 1", "tcp/81: 1"]);
  expect(texts(networks)).toEqual(["198.51.100.0/24: 3", "2001:db8:1::/48: 1"]);
  expect(texts(ages)).toEqual(["under 1m: 2", "1m to 10m: 1", "over 1d: 1"]);
});

it("merged summaries add up their groups, and keep the largest", () => {
  const groups = Array.from({ length: 71 }, (_, index) => ({ name: `group ${(index + 5) % 70}`, flows: 2 }));
  const { ports, networks } = largestGroups({ ports: groups, networks: groups });
  expect([ports.length, networks.length, texts(ports.slice(0, 2))]).toEqual([64, 8, ["group 5: 4", "group 0: 2"]]);
});
