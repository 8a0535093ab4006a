import { expect, it } from "vitest";
import { explainFailure } from "../../../../services/cli/failure.ts";
import { withOptionNames } from "../../../../src/core/api/option-names.ts";

it.each([
  ["omit policy.offlineSource and wait", "omit --offline-source and wait"],
  ["drains with policy.returnPath=direct: wait", "drains with --return direct: wait"],
  ["use policy.follow=false to move", "use --no-follow to move"],
  ["omit policy.steer=source", "omit --steer source"],
  ["policy.on_deadline is invalid, as is the policy. Next", "policy.on_deadline is invalid, as is the policy. Next"],
])("the command line shows %j as %j", (message, shown) => {
  expect(withOptionNames(message)).toBe(shown);
  expect(explainFailure(new Error(message)).lines).toEqual([`baton: ${shown}`]);
});
