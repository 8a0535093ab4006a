import { describe, expect, it } from "vitest";
import { reportInvariants } from "../../check/invariants.ts";

const spec = `# Spec

## Remaps

- **R1** One.
- **R2** Two,
  over two lines.

## Words

- **Bold** is no invariant.

## Gateways

- **G1** Three.
`;

const report = (text: string, path = "test/unit/a.test.ts") => reportInvariants(spec, [{ path, text }]);

describe("the table of invariants", () => {
  it.each([
    ['it("does it (R2, G1)", () => {});', ["R2", "G1"]],
    ["/** Both (SPEC R1 to R2; more). */", ["R1", "R2"]],
    ["// SPEC R1 and G1 are broken here on purpose", ["R1", "G1"]],
    ['exec("ping", "-G1")', []],
  ])("finds the citations in %s", (text, cited) => {
    const { page } = report(text);
    const rows = page.split("\n").filter((line) => line.includes("](../../test/unit/a.test.ts)"));
    expect(rows.map((row) => row.split(" ")[1]).toSorted()).toEqual(cited.toSorted());
  });

  it("names the invariants that no test cites", () => {
    expect(report("(R1)").page).toContain("Not cited by any test: R2, G1.");
    expect(report("(R1 to R2, G1)").page).toContain("Every invariant is cited by a test.");
  });

  it("ignores helpers", () => {
    expect(report("(R1)", "test/support/a.ts").page).toContain("Not cited by any test: R1, R2, G1.");
  });

  it("reports numbers that the specification does not have", () => {
    expect(report("(R9, X1)").unknown).toEqual(["test/unit/a.test.ts: R9"]);
  });
});

describe("the check that CI tests each invariant", () => {
  const exception = { G1: "a kernel with IPVS" };
  const missing = [expect.stringContaining("CI runs no test for G1")];
  function gaps(path: string, exceptions = {}): readonly string[] {
    const others = { path: "test/unit/b.test.ts", text: "(R1, R2)" };
    return reportInvariants(spec, [others, { path: `test/${path}`, text: "(G1)" }], exceptions).gaps;
  }

  it.each(["unit/cli/slow", "system/remap/alone", "containers"])(
    "accepts a test in %s, and then no exception",
    (folder) => {
      expect(gaps(`${folder}/a.test.ts`)).toEqual([]);
      expect(gaps(`${folder}/a.test.ts`, exception)).toEqual([expect.stringContaining("G1 needs no exception")]);
    },
  );

  it.each(["soak/debian", "containers/long"])(
    "accepts a test in %s only with an exception and its reason",
    (folder) => {
      expect(gaps(`${folder}/a.test.ts`)).toEqual(missing);
      expect(gaps(`${folder}/a.test.ts`, { G1: "" })).toEqual(missing);
      expect(gaps(`${folder}/a.test.ts`, exception)).toEqual([]);
    },
  );

  it("accepts no exception in place of a test", () => {
    expect(gaps("support/a.ts", exception)).toEqual(missing);
  });
});
