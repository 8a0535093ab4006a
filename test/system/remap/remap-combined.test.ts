/** Combined options over IPv4. test/soak/remaps/steering.test.ts has them over IPv6. */
import { describe } from "vitest";
import { combinedRemaps } from "../combined-remaps.ts";

describe("a relay with other options (D22, S2, N5)", { timeout: 150_000 }, () => combinedRemaps("ipv4"));
