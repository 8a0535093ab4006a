/** test/soak/floating/reboots.test.ts has hosts that are in a pair and in a cluster. */
import { test } from "vitest";
import { inSoak } from "../../support/variants.ts";
import { rebootEachHost } from "./scenario.ts";

test.concurrent.each([...inSoak("pair"), "cluster"] as const)(
  "no client fails while each host of a %s is drained, rebooted and resumed (V9, V10)",
  (kind) => rebootEachHost(kind),
);
