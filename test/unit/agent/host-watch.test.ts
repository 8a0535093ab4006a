import { expect, test } from "vitest";
import { HostWatch } from "../../../src/host/proof/host-watch.ts";
import { ip } from "../cluster/rpc/remap-samples.ts";

const host = ip("10.77.0.11");

/** One request for each character, of which `+` are answered. */
function reportsAfter(answers: string, stepMs = 200) {
  const [answered, left] = [[] as number[], [...answers]];
  const watch = new HostWatch({
    send: (_to, tag) => left.shift() !== "+" || answered.push(tag) > 0,
    receive: () => answered.splice(0),
  });
  watch.watch({ hosts: [host], checks: [], heartbeat: true });
  for (let step = 0; step <= answers.length; step++) watch.tick(step * stepMs);
  return watch.reports();
}

test.each([
  ["+----", true],
  ["+----+----", true],
  ["+-----", false],
  ["+------+", true],
])("a host whose answers are %s counts as answering: %s", (pattern, answers) => {
  expect(reportsAfter(pattern)).toEqual([{ host, answers }]);
});

test("neither a host that has never answered nor a pause of the witness is a failure (W1)", () => {
  expect(reportsAfter("----------")).toEqual([]);
  expect(reportsAfter("+-", 60_000)).toEqual([{ host, answers: true }]);
});
