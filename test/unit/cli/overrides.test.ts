import { Command } from "commander";
import { expect, test } from "vitest";
import { addOverrideOptions } from "../../../services/cli/drain/options.ts";
import { type Overrides, overridesOf } from "../../../src/core/api/overrides.ts";

const command = (): Command => addOverrideOptions(new Command().exitOverride().configureOutput({ writeErr() {} }));
const read = (line: string): Overrides => overridesOf(command().parse(line.split(" "), { from: "user" }).opts());

test.each<[string, string, Overrides]>([
  [
    "--ignore TCP/9100,udp --ignore 53",
    "--ignore-ports tcp/9100,udp,53",
    { ignorePorts: ["tcp/9100", "udp/1-65535", "53"] },
  ],
  ["--ignore no-server", "--ignore-ports all", { ignorePorts: ["1-65535"] }],
  ["--ignore address-checks", "--skip-checks", { skipChecks: true }],
  ["--ignore segment-proof", "--skip-segment-proof", { skipSegmentProof: true }],
  ["--ignore peer-priority", "--ignore-checks", { ignoreChecks: true }],
])("%s means what %s has meant (V17)", (line, older, meant) => {
  expect([read(line), read(older)]).toEqual([{ ignore: [], ...meant }, meant]);
});

test("--ignore and the older options add up, and a second reading changes nothing (V17)", () => {
  const overrides = read("--ignore majority,tcp/80 --ignore-ports 22 --skip-checks");
  expect(overrides).toEqual({ ignore: ["majority"], ignorePorts: ["22", "tcp/80"], skipChecks: true });
  expect(overridesOf(overrides)).toEqual(overrides);
});

test.each(["all", "address-in-use", "tcp/0", "toString", ","])("--ignore refuses %s, and lists the causes", (word) => {
  expect(() => read(`--ignore ${word}`)).toThrow(/Expected ports like .* no-server, .*majority/);
});

test("the help names only --ignore", () => {
  expect(
    command()
      .helpInformation()
      .match(/--[\w-]+/g),
  ).toEqual(["--ignore", "--help"]);
});
