/** The releases before the last one. */
import { describe } from "vitest";
import { upgradeAndBack } from "../../system/operations/upgrade.ts";

describe.each(["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0"] as const)(
  "an upgrade from version %s, and back",
  upgradeAndBack,
);
