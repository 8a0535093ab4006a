import { expect, test } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { HostWatch } from "../../../src/host/proof/host-watch.ts";
import { ip } from "../cluster/rpc/remap-samples.ts";

const host = ip("10.77.0.11");

/** One request for each character, of which `+` are answered. The `others` answer all. */
function reportsAfter(answers: string, stepMs = 200, others: readonly IpAddress[] = []) {
  const [answered, left] = [[] as number[], [...answers]];
  const watch = new HostWatch({
    send: (to, tag) => (to === host && left.shift() !== "+") || answered.push(tag) > 0,
    receive: () => answered.splice(0),
  });
  watch.watch({ hosts: [host, ...others], checks: [], heartbeat: true });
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

test("a witness that has lost replies from all hosts needs a longer silence, unless one host answers well (W15)", () => {
  const lossy = "+---+--+";
  expect(reportsAfter(`${lossy}${"-".repeat(11)}`)).toEqual([{ host, answers: true }]);
  expect(reportsAfter(`${lossy}${"-".repeat(12)}`)).toEqual([{ host, answers: false }]);
  expect(reportsAfter(`${lossy}${"+".repeat(33)}-----`)).toEqual([{ host, answers: false }]);
  expect(reportsAfter(`${lossy}-----`, 200, [ip("10.77.0.12")])[0]).toEqual({ host, answers: false });
});
