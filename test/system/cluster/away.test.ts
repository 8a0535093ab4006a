/** One outage before the flip, and one after it. test/soak/drains/away.test.ts has every phase, and NATS. */
import { describe } from "vitest";
import { remapsWithOutages } from "../away/outages.ts";

describe("a remap while the trackers are unavailable (B5)", () =>
  remapsWithOutages("away", [
    { service: "tracker1", how: "paused", when: "before" },
    { service: "tracker1", how: "killed", when: "draining" },
  ]));
