/** Affinity with the options that CI leaves out. */
import { describe } from "vitest";
import { affinityRemap } from "../../system/affinity-remaps.ts";

describe("affinity at a relay (D29, D30)", () => affinityRemap("affinity-relay", "--steer=source"));
describe("affinity with direct return (D29, D30)", () => affinityRemap("affinity-direct", "--return=direct"));
describe("affinity through a tunnel (D29, D30)", () => affinityRemap("affinity-vxlan", "--channel=vxlan"));
