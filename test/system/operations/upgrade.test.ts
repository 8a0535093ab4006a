/** The last release. test/soak/packages/upgrade.test.ts has the earlier ones. */
import { describe } from "vitest";
import { upgradeAndBack } from "./upgrade.ts";

describe("an upgrade from version 0.6.0, and back", () => upgradeAndBack("0.6.0"));
