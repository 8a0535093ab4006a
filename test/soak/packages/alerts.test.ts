/** promtool accepts the alerting rules and the dashboard's expressions, and the alerts fire when they should. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { stringify } from "yaml";
import { repositoryRoot } from "../../check/files.ts";

const folder = join(repositoryRoot, "packaging/monitoring");
const rulesFile = join(folder, "alerts.yaml");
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

/** Series over 20 minutes in promtool's notation, and the alerts that fire after 15 minutes. */
const cases: readonly (readonly [alert: string, series: Readonly<Record<string, string>>, firing: number])[] = [
  ["BatonNoLeader", { 'baton_leading{instance="c1"}': "0x20", 'baton_leading{instance="c2"}': "0x20" }, 1],
  ["BatonNoLeader", { 'baton_leading{instance="c1"}': "1x20", 'baton_leading{instance="c2"}': "0x20" }, 0],
  ["BatonNoLeader", {}, 1],
  ["BatonNoLeader", { 'baton_floating_holder{instance="lb1"}': "1x20" }, 0],
  [
    "BatonFloatingPeerDown",
    { 'baton_floating_peer_up{peer="a"}': "0x20", 'baton_floating_peer_up{peer="b"}': "1x20" },
    1,
  ],
  ["BatonFloatingDatabaseFollowed", { 'baton_floating_database_followed{port="6379"}': "1x20" }, 1],
  [
    "BatonFloatingLetGo",
    {
      'baton_floating_let_go_total{cause="network"}': "0x10 3x10",
      'baton_floating_let_go_total{cause="peer-dead"}': "3x20",
    },
    1,
  ],
  ["BatonSeveralLeaders", { 'baton_leading{instance="c1"}': "1x20", 'baton_leading{instance="c2"}': "1x20" }, 1],
  ["BatonServiceDown", { 'up{job="baton",instance="a"}': "0x20", 'up{job="other",instance="b"}': "0x20" }, 1],
  ["BatonOldConnectionsStalled", { 'baton_remap_stalled{address="a",place="in-target"}': "_x15 1x5" }, 1],
  ["BatonOldConnectionsStalled", { 'baton_remap_stalled{address="a",place="in-target"}': "1x13 stale" }, 0],
  ["BatonRulesRemoved", { 'baton_agent_rules_rewritten{instance="a"}': "0x10 1x10" }, 1],
  ["BatonRulesRemoved", { 'baton_agent_rules_rewritten{instance="a"}': "3x20" }, 0],
  ["BatonTrackerBehind", { 'baton_tracker_lag_messages{instance="t",shard="7"}': "2000+500x20" }, 1],
  ["BatonTrackerBehind", { 'baton_tracker_lag_messages{instance="t",shard="7"}': "20000-500x20" }, 0],
  ["BatonShardIncomplete", { 'baton_tracker_complete{instance="t",shard="7"}': "0x20" }, 1],
  [
    "BatonConnectionTableNearlyFull",
    {
      'baton_agent_conntrack_entries{instance="a"}': "90x20",
      'baton_agent_conntrack_entries_max{instance="a"}': "100x20",
      'baton_agent_conntrack_entries{instance="b"}': "10x20",
      'baton_agent_conntrack_entries_max{instance="b"}': "100x20",
    },
    1,
  ],
];

describe("promtool", () => {
  afterAll(() => rmSync(directory, { recursive: true, force: true }));

  it("accepts the alerting rules", () => promtool("check", "rules", rulesFile));

  it("accepts the expressions of the dashboard", () => {
    const { panels } = JSON.parse(readFileSync(join(folder, "grafana-dashboard.json"), "utf8")) as {
      readonly panels: readonly { readonly targets?: readonly { readonly expr: string }[] }[];
    };
    const expressions = panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));
    const rules = expressions.map((expr, index) => ({ record: `panel:${index}`, expr }));
    expect(rules.length).toBeGreaterThan(0);
    promtool("check", "rules", writeYaml("dashboard.yaml", { groups: [{ name: "dashboard", rules }] }));
  });

  it.each(cases)("finds that %s with %o fires %i times", (alert, series, firing) => {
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
    const file = writeYaml("test.yaml", { rule_files: [rulesFile], evaluation_interval: "1m", tests: [test] });
    promtool("test", "rules", file);
  });
});
