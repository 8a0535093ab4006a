/** Mappings with a port over IPv4. test/soak/remaps/steering.test.ts has the other variants. */
import { describe } from "vitest";
import { portRemaps } from "../port-remaps.ts";

describe("remaps of single ports (N1, N2, N4)", { timeout: 150_000 }, () => portRemaps("ipv4", "channel"));
