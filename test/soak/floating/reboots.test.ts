import { test } from "vitest";
import { rebootEachHost } from "../../system/maintenance/scenario.ts";

test("no client fails while each host that is in a pair and in a cluster is drained, rebooted and resumed", () =>
  rebootEachHost("both"));
