/** Hosts that pass connections on. test/soak/networks/translated.test.ts has the other options of a remap. */
import { describe } from "vitest";
import { translatedRemaps } from "../translated/translated-remaps.ts";

describe("a remap between hosts that translate their connections", () => translatedRemaps("nat", []));
