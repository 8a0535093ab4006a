/** promtool accepts the alerting rules and the dashboard's expressions, and the alerts fire when they should. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { stringify } from "yaml";
import { repositoryRoot } from "../../check/files.ts";
import { alertCases, alertFiles } from "../../support/alert-cases.ts";

const folder = join(repositoryRoot, "packaging/monitoring");
const directory = mkdtempSync(join(tmpdir(), "baton-alerts-"));

function promtool(...args: readonly string[]): void {
  const { status, stdout, stderr, error } = spawnSync("promtool", [...args], { encoding: "utf8" });
  if (error !== undefined) throw new Error(`promtool: ${error.message}; run  sh bin/setup soak`);
  expect({ status, output: status === 0 ? "" : stdout + stderr }).toEqual({ status: 0, output: "" });
}

function writeYaml(name: string, content: object): string {
  const file = join(directory, name);
  writeFileSync(file, stringify(content));
  return file;
}

describe("promtool", () => {
  afterAll(() => rmSync(directory, { recursive: true, force: true }));

  it("accepts the alerting rules", () => promtool("check", "rules", ...alertFiles));

  it("accepts the expressions of the dashboard", () => {
    const { panels } = JSON.parse(readFileSync(join(folder, "grafana-dashboard.json"), "utf8")) as {
      readonly panels: readonly { readonly targets?: readonly { readonly expr: string }[] }[];
    };
    const expressions = panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));
    const rules = expressions.map((expr, index) => ({ record: `panel:${index}`, expr }));
    expect(rules.length).toBeGreaterThan(0);
    promtool("check", "rules", writeYaml("dashboard.yaml", { groups: [{ name: "dashboard", rules }] }));
  });

  it.each(alertCases)("finds that %s with %o fires %i times", (alert, series, firing) => {
    const test = {
      interval: "1m",
      input_series: Object.entries(series).map(([name, values]) => ({ series: name, values })),
      promql_expr_test: [
        {
          expr: `count(ALERTS{alertname="${alert}",alertstate="firing"}) or vector(0)`,
          eval_time: "15m",
          exp_samples: [{ labels: "{}", value: firing }],
        },
      ],
    };
    const file = writeYaml("test.yaml", { rule_files: alertFiles, evaluation_interval: "1m", tests: [test] });
    promtool("test", "rules", file);
  });
});
