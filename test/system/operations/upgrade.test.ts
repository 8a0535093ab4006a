/** The last release. test/soak/packages/upgrade.test.ts has the earlier ones. */
import { describe } from "vitest";
import { lastRelease } from "../../support/checkout.ts";
import { upgradeAndBack } from "./upgrade.ts";

describe(`an upgrade from version ${lastRelease}, and back`, () => upgradeAndBack(lastRelease));
