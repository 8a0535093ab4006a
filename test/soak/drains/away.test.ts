/** Outages of trackers and NATS in every phase of a remap. */
import { describe } from "vitest";
import { type Case, phases, remapsWithOutages } from "../../system/away/outages.ts";
import { inFull } from "../extent.ts";

const cases: readonly Case[] = [
  ...phases.map((when) => ({ service: "tracker1", how: "paused", when }) as const),
  ...(["switching", ...inFull("before", "draining")] as const).map(
    (when) => ({ service: "nats1", how: "killed", when }) as const,
  ),
  ...(["arming", ...inFull("preparing", "finalizing")] as const).map(
    (when) => ({ service: "nats1", how: "paused", when }) as const,
  ),
  { service: "tracker1", how: "killed", when: "preparing" },
  { service: "tracker1", how: "killed", when: "draining" },
];

describe("a remap while trackers or NATS are unavailable (B5)", () => remapsWithOutages("away-all", cases));
