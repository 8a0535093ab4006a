import { expect, test } from "vitest";
import { Duty } from "../../../src/coordinator/shards/duty.ts";
import { Believed, member } from "../../support/membership.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const leader = { ...member("c2"), roles: ["coordinator"] as const };
const { featureLevel: _, ...old } = leader;

test.each([
  ["leads", true, undefined, [leader], [true, true]],
  ["follows a leader", false, "c2:1", [leader], [false, false]],
  ["knows no leader", false, undefined, [leader], [false, true]],
  [
    "follows a leader that is dead in its gossip",
    false,
    "c2:1",
    [{ ...leader, state: "dead" as const }],
    [false, true],
  ],
  ["runs beside one of version 0.6.0", false, "c2:1", [old], [true, true]],
])(
  "whether a coordinator that %s places shards, at once and after 15 s (P20)",
  async (_what, leads, other, known, expected) => {
    const clock = new SimulatedClock();
    const duty = new Duty({ leads: () => leads, otherLeader: () => other }, new Believed("c1", known), clock);
    const atOnce = duty.isOnDuty();
    await clock.advance(15_000);
    expect([atOnce, duty.isOnDuty()]).toEqual(expected);
  },
);
