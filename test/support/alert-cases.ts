/** The packaged alerts, and the series with which promtool tests each. */
import { join } from "node:path";
import { repositoryRoot } from "../check/files.ts";

export const alertFiles: readonly string[] = ["monitoring", "helm/baton"].map((folder) =>
  join(repositoryRoot, "packaging", folder, "alerts.yaml"),
);

/** Series over 20 minutes in promtool's notation, and how many alerts of that name fire after 15 minutes. */
export type AlertCase = readonly [alert: string, series: Readonly<Record<string, string>>, firing: number];

function ofGauge(alert: string, name: string, good: number, bad: number): AlertCase[] {
  return [
    [alert, { [name]: `${good}x20` }, 0],
    [alert, { [name]: `${good}x3 ${bad}x16` }, 1],
    [alert, { [name]: `_x4 ${bad}x16` }, 1],
  ];
}

/** One fault fires the alert, also if the series begins with it. An old fault does not. */
function ofCounter(alert: string, name: string): AlertCase[] {
  return [
    [alert, { [name]: "0x14 1x5" }, 1],
    [alert, { [name]: "_x15 1x5" }, 1],
    [alert, { [name]: "_x8 1x12" }, 1],
    [alert, { [name]: "_x8 0x12" }, 0],
    [alert, { [name]: "3x20" }, 0],
  ];
}

export const alertCases: readonly AlertCase[] = [
  ...ofGauge("BatonServiceDown", 'up{job="baton"}', 1, 0),
  ...ofGauge("BatonUnhealthy", "baton_health", 0, 1),
  ["BatonUnhealthy", { baton_health: "0x12 1 2 1x5" }, 1],
  ["BatonUnhealthy", { baton_health: "0x14 1 0x5" }, 0],
  ...ofGauge("BatonFailing", "baton_health", 1, 2),
  ...ofGauge("BatonFloatingPeerDown", "baton_floating_peer_up", 1, 0),
  ...ofGauge("BatonFloatingDatabaseFollowed", "baton_floating_database_followed", 0, 1),
  ...ofGauge("BatonAgentDisconnected", "baton_agent_coordinator_connected", 1, 0),
  ...ofGauge("BatonGatewayDisconnected", "baton_gateway_stream_up", 1, 0),
  ...ofGauge("BatonGatewayFault", "baton_gateway_faults", 0, 1),
  ...ofGauge("BatonNodesHeldBack", "baton_nodes_held_back", 0, 1),
  ...ofGauge("BatonShardIncomplete", "baton_tracker_complete", 1, 0),
  ...ofGauge("BatonNodeUnsupported", "baton_kubernetes_supported", 1, 0),
  ...ofGauge("BatonApiUnreachable", "baton_kubernetes_api_up", 1, 0),
  ...ofCounter("BatonFloatingLetGo", "baton_floating_let_go_total"),
  ...ofCounter("BatonRulesRemoved", "baton_agent_rules_rewritten"),
  ...ofCounter("BatonRulesRemoved", "baton_gateway_rules_rewritten"),
  ...ofCounter("BatonTrackerStoreFault", "baton_tracker_store_faults_total"),
  ...ofCounter("BatonHostedTrackerCrashes", "baton_agent_hosting_tracker_deaths"),
  ...ofCounter("BatonEventsDropped", "baton_events_dropped_total"),
  ...ofCounter("BatonGossipRefused", "baton_gossip_refused_total"),
  ...ofCounter("BatonMemberNameTaken", "baton_gossip_conflicts_total"),
  ["BatonGossipWithoutUdp", { baton_gossip_probes_rescued_total: "_x3 5+5x17" }, 1],
  ["BatonGossipWithoutUdp", { baton_gossip_probes_rescued_total: "0x4 1x15" }, 0],
  ["BatonNodeUnreachable", { baton_floating_peer_up: "0x20", baton_kubernetes_supported: "1x20" }, 1],
  ["BatonNodeUnreachable", { baton_floating_peer_up: "0x20" }, 0],
  ["BatonSeveralLeaders", { 'baton_leading{instance="c1"}': "1x20", 'baton_leading{instance="c2"}': "0x20" }, 0],
  [
    "BatonConnectionTableNearlyFull",
    { baton_agent_conntrack_entries: "79x20", baton_agent_conntrack_entries_max: "100x20" },
    0,
  ],
  ["BatonNoLeader", { 'baton_leading{instance="c1"}': "0x20", 'baton_leading{instance="c2"}': "0x20" }, 1],
  ["BatonNoLeader", { 'baton_leading{instance="c1"}': "1x20", 'baton_leading{instance="c2"}': "0x20" }, 0],
  ["BatonNoLeader", {}, 1],
  ["BatonNoLeader", { 'baton_floating_holder{instance="lb1"}': "1x20" }, 0],
  [
    "BatonFloatingPeerDown",
    { 'baton_floating_peer_up{peer="a"}': "0x20", 'baton_floating_peer_up{peer="b"}': "1x20" },
    1,
  ],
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
  ["BatonTrackerBehind", { 'baton_tracker_lag_messages{instance="t",shard="7"}': "2000+500x20" }, 1],
  ["BatonTrackerBehind", { 'baton_tracker_lag_messages{instance="t",shard="7"}': "20000-500x20" }, 0],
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
