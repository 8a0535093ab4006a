/** Metrics and readiness of an agent for floating addresses. */
import { Counter, Gauge, Registry } from "prom-client";
import type { FloatingAgent } from "../../src/floating/floating-agent.ts";
import { causes } from "../../src/floating/letting-go/causes.ts";
import { surveyPeers } from "../../src/floating/survey.ts";
import { fastTable } from "../../src/host/dataplane/floating/fast-path.ts";
import { familiesOf, floatingTable } from "../../src/host/dataplane/floating/layout.ts";
import { readCounters } from "../../src/host/kernel/nftables/nft-objects.ts";
import { type AdminOptions, type AdminServer, serveAdmin } from "../../src/runtime/admin.ts";

export function serveFloatingAdmin(listen: AdminOptions["listen"], agent: FloatingAgent): Promise<AdminServer> {
  return serveAdmin({ listen, ready: () => agent.troubles(), registry: floatingMetrics(agent) });
}

export function floatingMetrics(agent: FloatingAgent, registry: Registry = new Registry()): Registry {
  const gauge = (name: string, help: string, labelNames: string[], read: () => [string[], number][]): Gauge =>
    new Gauge({
      name: `baton_floating_${name}`,
      help,
      labelNames,
      registers: [registry],
      collect() {
        this.reset();
        for (const [labels, value] of read()) this.labels(...labels).set(value);
      },
    });
  gauge("holder", "1 if this host holds the address", ["address"], () =>
    agent.addresses.map(({ address }) => [[address], Number(agent.roles.of(address) === "holder")]),
  );
  gauge(
    "connections_left",
    "Connections and UDP flows here of an address that this host does not hold",
    ["address"],
    () => agent.addresses.map(({ address }) => [[address], agent.roles.left(address)]),
  );
  gauge("peer_up", "1 if the peer returns test packets for the address", ["address", "peer"], () =>
    [...surveyPeers(agent.census, agent.addresses)].flatMap(([address, peers]) =>
      peers.map((peer): [string[], number] => [[address, peer.address], Number(peer.trouble === undefined)]),
    ),
  );
  gauge(
    "database_followed",
    "1 for a database whose clients would stay at the old primary",
    ["address", "port", "server"],
    () => agent.databases.current.map(({ address, port, server }) => [[address, String(port), server], 1]),
  );
  new Counter({
    name: "baton_floating_handed_packets_total",
    help: "Packets that this host has handed to its peers",
    registers: [registry],
    collect() {
      this.reset();
      if (agent.addresses.length === 0) return;
      for (const table of [...familiesOf(agent.addresses).map(floatingTable), fastTable])
        for (const { packets } of readCounters(agent.census.netfilter, table).values()) this.inc(Number(packets));
    },
  });
  new Counter({
    name: "baton_floating_let_go_total",
    help: "Connections and UDP flows that this host has let go because they made no progress",
    labelNames: ["address", "cause"],
    registers: [registry],
    collect() {
      this.reset();
      for (const { address } of agent.addresses)
        for (const cause of causes) this.inc({ address, cause }, agent.ledger.total(address, cause));
    },
  });
  return registry;
}
