/** The alerting rules and the dashboard use only metrics that exist, and the documentation lists every alert. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { parse } from "yaml";
import { repositoryRoot } from "../../check/files.ts";
import { alertCases, alertFiles } from "../../support/alert-cases.ts";
import { documentedMetrics, measuredServices } from "../../support/metrics-page.ts";
import { codeIn, pageAt, rowsBelow } from "../docs/pages.ts";

interface AlertRules {
  readonly groups: readonly {
    readonly rules: readonly { readonly alert: string; readonly expr: string; readonly annotations: object }[];
  }[];
}

interface Panel {
  readonly title: string;
  readonly targets?: readonly { readonly expr: string }[];
}

const read = (name: string): string => readFileSync(join(repositoryRoot, "packaging/monitoring", name), "utf8");
const rules = (parse(read("alerts.yaml")) as AlertRules).groups.flatMap((group) => group.rules);
const { panels } = JSON.parse(read("grafana-dashboard.json")) as { readonly panels: readonly Panel[] };

/** docs/reference/metrics.md lists exactly what the services register: see test/unit/docs/reference.test.ts. */
const existing = new Map(
  measuredServices.flatMap((service) => documentedMetrics(service)).map((metric) => [metric.name, metric] as const),
);

/** Metrics and label names of an expression that do not exist. */
function unknownIn(expression: string): readonly string[] {
  return [...expression.matchAll(/\b(baton_[a-z_]+)(?:\{([^}]*)\})?/g)].flatMap(([, series = "", matchers = ""]) => {
    const base = series.replace(/_(?:bucket|sum|count)$/, "");
    const metric = existing.get(series) ?? (existing.get(base)?.type === "histogram" ? existing.get(base) : undefined);
    if (metric === undefined) return [series];
    const labels = [...matchers.matchAll(/([a-z_]+)\s*(?:=|!)/g)].map(([, label = ""]) => label);
    return labels.filter((label) => !metric.labels.includes(label)).map((label) => `${series}{${label}}`);
  });
}

describe("the alerting rules", () => {
  it.each(rules.map((rule) => [rule.alert, rule] as const))(
    "%s uses existing metrics, and explains itself",
    (_, rule) => {
      expect(unknownIn(rule.expr)).toEqual([]);
      expect(rule.annotations).toMatchObject({ summary: expect.any(String), description: expect.any(String) });
    },
  );

  const packaged = alertFiles.flatMap((file) =>
    (parse(readFileSync(file, "utf8")) as AlertRules).groups.flatMap((group) => group.rules),
  );

  it.each(packaged)("$alert has a case for promtool in which it fires, and one in which it does not", ({ alert }) => {
    const outcomes = alertCases.filter(([name]) => name === alert).map(([, , firing]) => firing > 0);
    expect(new Set(outcomes)).toEqual(new Set([true, false]));
  });

  it("have a case for each counter whose series begins above 0", () => {
    const counters = packaged.flatMap(({ expr }) => expr.match(/(?<=increase\()\w+/g) ?? []);
    const isTested = (counter: string): boolean =>
      alertCases.some(([, series, firing]) => firing > 0 && /^_x\d+ [1-9]/.test(series[counter] ?? ""));
    expect(counters.filter((counter) => !isTested(counter))).toEqual([]);
  });

  it("are all in docs/reference/metrics.md", () => {
    const documented = rowsBelow(pageAt("docs/reference/metrics.md"), "Alerts").map(([name]) => codeIn(name));
    expect(documented).toEqual(rules.map(({ alert }) => alert));
  });
});

describe("the dashboard", () => {
  const drawn = panels.filter(({ targets }) => targets !== undefined);

  it("shows each part of a cluster", () => {
    const rows = panels.filter(({ targets }) => targets === undefined).map(({ title }) => title);
    expect(rows).toEqual(["Cluster", "Remaps", "Instances", "Gateways", "Trackers", "Members"]);
  });

  it.each(drawn.map((panel) => [panel.title, panel] as const))("uses existing metrics in %s", (_, { targets = [] }) => {
    expect(targets.length).toBeGreaterThan(0);
    expect(targets.flatMap(({ expr }) => unknownIn(expr))).toEqual([]);
  });
});
