/** Affinity with the default options. test/soak/drains/affinity.test.ts has the other ways between the instances. */
import { describe } from "vitest";
import { affinityRemap } from "../affinity-remaps.ts";

describe("a remap with affinity (D29, D30)", () => affinityRemap("affinity"));
