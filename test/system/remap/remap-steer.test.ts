/** Steering from the source over IPv4. test/soak/remaps/steering.test.ts has the other variants. */
import { describe } from "vitest";
import { steeredRemaps } from "../steered-remaps.ts";

describe("remaps that are steered from the source (S1, S2, S3, S4, S5)", { timeout: 150_000 }, () =>
  steeredRemaps("ipv4", "direct"),
);
