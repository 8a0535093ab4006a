/** Prometheus metrics of a gossip node, modelled on memberlist's. Values are read at each scrape. */
import { Counter, Gauge, type Registry } from "prom-client";
import { memberStates } from "../member.ts";
import type { Gossip } from "./node.ts";

interface Counted {
  readonly name: string;
  readonly help: string;
  readonly read: (gossip: Gossip) => number;
}

const counted: readonly Counted[] = [
  { name: "probes_total", help: "Probes started", read: ({ counters }) => counters.probes },
  {
    name: "probes_indirect_total",
    help: "Probes whose direct ping was not answered in time",
    read: ({ counters }) => counters.indirectProbes,
  },
  { name: "probes_failed_total", help: "Probes without any answer", read: ({ counters }) => counters.probesFailed },
  {
    name: "probes_rescued_total",
    help: "Probes answered by TCP but not by UDP; UDP may be blocked",
    read: ({ counters }) => counters.streamRescues,
  },
  { name: "suspicions_total", help: "Times that a member became suspect", read: ({ counters }) => counters.suspicions },
  { name: "deaths_total", help: "Members declared dead", read: ({ counters }) => counters.deaths },
  {
    name: "refutations_total",
    help: "Suspicions of this member that it refuted",
    read: ({ counters }) => counters.refutations,
  },
  {
    name: "conflicts_total",
    help: "Conflicts between members with the same name",
    read: ({ counters }) => counters.conflicts,
  },
  {
    name: "members_refused_total",
    help: "Members refused because of the limit or because no protocol version is shared",
    read: ({ counters }) => counters.refusedMembers,
  },
  {
    name: "stalls_total",
    help: "Timers that ran late because this process was paused or had no processor time",
    read: ({ counters }) => counters.stalls,
  },
  { name: "push_pulls_total", help: "Membership exchanges over TCP", read: ({ counters }) => counters.pushPulls },
  {
    name: "push_pulls_failed_total",
    help: "Failed membership exchanges over TCP",
    read: ({ counters }) => counters.pushPullsFailed,
  },
  { name: "packets_sent_total", help: "UDP packets sent", read: ({ traffic }) => traffic.packetsSent },
  { name: "packets_received_total", help: "UDP packets received", read: ({ traffic }) => traffic.packetsReceived },
  {
    name: "packets_dropped_total",
    help: "UDP packets not sent because of the rate limit or a system error",
    read: ({ traffic }) => traffic.packetsDropped,
  },
  { name: "packet_bytes_sent_total", help: "UDP bytes sent", read: ({ traffic }) => traffic.packetBytesSent },
  {
    name: "packet_bytes_received_total",
    help: "UDP bytes received",
    read: ({ traffic }) => traffic.packetBytesReceived,
  },
  { name: "stream_bytes_sent_total", help: "TCP bytes sent", read: ({ traffic }) => traffic.streamBytesSent },
  {
    name: "stream_bytes_received_total",
    help: "TCP bytes received",
    read: ({ traffic }) => traffic.streamBytesReceived,
  },
  {
    name: "streams_refused_total",
    help: "TCP streams refused because too many were open",
    read: ({ traffic }) => traffic.streamsRefused,
  },
  {
    name: "events_missed_total",
    help: "Membership events that slow consumers missed",
    read: (gossip) => gossip.eventsMissed,
  },
];

const prefix = "baton_gossip_";

export function registerGossipMetrics(gossip: Gossip, registry: Registry): void {
  const registers = [registry];
  for (const { name, help, read } of counted)
    new Counter({
      name: `${prefix}${name}`,
      help,
      registers,
      collect() {
        this.reset();
        this.inc(read(gossip));
      },
    });
  new Counter({
    name: `${prefix}refused_total`,
    help: "Invalid packets and frames",
    labelNames: ["fault"],
    registers,
    collect() {
      this.reset();
      for (const [fault, count] of Object.entries(gossip.refused)) this.inc({ fault }, count);
    },
  });
  new Gauge({
    name: `${prefix}members`,
    help: "Members by state, including this one",
    labelNames: ["state"],
    registers,
    collect() {
      const members = gossip.members();
      for (const state of memberStates) this.set({ state }, members.filter((member) => member.state === state).length);
    },
  });
  new Gauge({
    name: `${prefix}health_score`,
    help: "Local health score: 0 is healthy, 7 is worst",
    registers,
    collect() {
      this.set(gossip.awareness);
    },
  });
  new Gauge({
    name: `${prefix}rumours_queued`,
    help: "Changes of the membership that are still being spread",
    registers,
    collect() {
      this.set(gossip.rumoursQueued);
    },
  });
}
