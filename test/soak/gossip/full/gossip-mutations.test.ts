/**
 * Mutation tests of the gossip. Each removes one rule from a copy of the source. The named unit test must then fail,
 * and must pass with the unchanged source. This shows that the unit tests cover these rules.
 */
import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { repositoryRoot } from "../../../check/files.ts";

interface Mutation {
  readonly rule: string;
  /** In src/cluster/gossip. */
  readonly file: string;
  readonly from: string;
  readonly to: string;
  readonly testFile: string;
  /** Title of the test. */
  readonly test: string;
}

const unit = "test/unit/cluster/gossip/";

const mutations: readonly Mutation[] = [
  {
    rule: "refutation",
    file: "roster.ts",
    from: "this.#renew(this.self, Math.max(this.table.incarnation(self), accusedIncarnation) + 1, nowMs);",
    to: "void [accusedIncarnation, nowMs];",
    testFile: `${unit}rumours.test.ts`,
    test: "refutes with a higher incarnation than the suspicion's, and stays alive for all members (M2, M4)",
  },
  {
    rule: "indirect probe",
    file: "prober.ts",
    from: "this.#roster.pick(config.indirectProbes, mayHelp)",
    to: "this.#roster.pick(0, mayHelp)",
    testFile: `${unit}probe.test.ts`,
    test: "succeeds through an indirect ack if the direct path is blocked, without a suspicion",
  },
  {
    rule: "local health",
    file: "awareness.ts",
    from: "return ms * (this.#score + 1);",
    to: "return ms;",
    testFile: `${unit}probe.test.ts`,
    test: "delays suspicions while it is poor",
  },
  {
    rule: "gossip to dead members",
    file: "packets.ts",
    from: 'return table.state(slot) === "dead" && nowMs - table.changedAtMs(slot) <= config.gossipToTheDeadMs;',
    to: "return false;",
    testFile: `${unit}rumours.test.ts`,
    test: "refutes its death after it learns of it by gossip alone, without probes and push/pull",
  },
  {
    rule: "the buddy rule",
    file: "prober.ts",
    from: "...(isSuspect ? [suspect, ping] : [ping])",
    to: "ping",
    testFile: `${unit}rumours.test.ts`,
    test: "receives the suspicion together with a ping (buddy rule)",
  },
  {
    rule: "probes by TCP",
    file: "prober.ts",
    from: "if (!config.streamFallback) return;",
    to: "if (config.streamFallback) return;",
    testFile: `${unit}probe.test.ts`,
    test: "succeeds by TCP if UDP is blocked, without a suspicion",
  },
  {
    rule: "confirmations that shorten a suspicion",
    file: "suspicions.ts",
    from: "this.#schedule(slot, suspicion, nowMs + Math.max(0, remainingMs));",
    to: "void remainingMs;",
    testFile: `${unit}suspicions.test.ts`,
    test: "becomes shorter with every accuser that counts",
  },
  {
    rule: "the chance to refute a death reported by push/pull",
    file: "push-pull.ts",
    from: 'this.#roster.suspect({ kind: "suspect", name, incarnation, from: this.#roster.self.name }, nowMs);\n        return;\n      default',
    to: 'this.#roster.dead({ kind: "dead", name, incarnation, from: this.#roster.self.name }, nowMs);\n        return;\n      default',
    testFile: `${unit}push-pull.test.ts`,
    test: "only suspects members that the peer considers dead (M5)",
  },
];

interface JsonReport {
  readonly testResults: readonly {
    readonly assertionResults: readonly { readonly title: string; readonly status: string }[];
  }[];
}

const runTimeoutMs = 120_000;
const testTimeoutMs = 300_000;

describe("gossip without one of its rules", () => {
  let copy: string;

  beforeAll(() => {
    copy = mkdtempSync(join(tmpdir(), "baton-mutations-"));
    for (const path of ["src", unit, "package.json", "tsconfig.json"])
      cpSync(join(repositoryRoot, path), join(copy, path), { recursive: true });
    symlinkSync(join(repositoryRoot, "node_modules"), join(copy, "node_modules"));
  });

  afterAll(() => rmSync(copy, { recursive: true, force: true }));

  /** Runs the test on the copy in its current form. Returns "passed", "failed" or another status. */
  function outcomeOf({ testFile, test }: Mutation): string {
    const report = join(copy, "report.json");
    rmSync(report, { force: true });
    const vitest = join(copy, "node_modules/vitest/vitest.mjs");
    const args = [vitest, "run", "--root", copy, "--testTimeout=60000", testFile, "--reporter=json"];
    const { stderr } = spawnSync(process.execPath, [...args, `--outputFile=${report}`], {
      cwd: copy,
      encoding: "utf8",
      timeout: runTimeoutMs,
    });
    try {
      const { testResults } = JSON.parse(readFileSync(report, "utf8")) as JsonReport;
      const found = testResults
        .flatMap(({ assertionResults }) => assertionResults)
        .filter(({ title }) => title === test);
      return found.map(({ status }) => status).join(", ") || "there is no such test";
    } catch (error) {
      throw new Error(`vitest left no report: ${stderr}`, { cause: error });
    }
  }

  it.each(mutations)(
    "fails the test \u201c$test\u201d without $rule",
    (mutation) => {
      const path = join(copy, "src/cluster/gossip", mutation.file);
      const source = readFileSync(path, "utf8");
      expect(source.split(mutation.from)).toHaveLength(2);
      expect(outcomeOf(mutation)).toBe("passed");
      writeFileSync(
        path,
        source.replace(mutation.from, () => mutation.to),
      );
      try {
        expect(outcomeOf(mutation)).toBe("failed");
      } finally {
        writeFileSync(path, source);
      }
    },
    testTimeoutMs,
  );
});
