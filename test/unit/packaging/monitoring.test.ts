/** The alerting rules and the dashboard use only metrics that exist, and the documentation lists every alert. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { parse } from "yaml";
import { repositoryRoot } from "../../check/files.ts";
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
