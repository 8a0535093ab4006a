/** A floating address moves under live connections. test/soak/floating/moves.test.ts has IPv6 and the rarer cases. */
import { describe } from "vitest";
import { describeMoves } from "./moves.ts";

describe("a floating IPv4 address (Z2, Z3)", { timeout: 180_000 }, () => describeMoves(4));
