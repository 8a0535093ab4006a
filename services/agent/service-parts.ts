/** Creates the agent's parts that watch its host's services, that keep its claims, and that reset the clients of a lost host. */

import { CheckRunner } from "../../src/agent/checks/check-runner.ts";
import { Daemons } from "../../src/agent/checks/daemons.ts";
import type { Listeners } from "../../src/agent/checks/listeners.ts";
import { ServiceWatch } from "../../src/agent/checks/service-watch.ts";
import { ClaimKeeper } from "../../src/agent/claims/claim-keeper.ts";
import { ClientKernel } from "../../src/agent/clients/client-kernel.ts";
import { ClientWatcher } from "../../src/agent/clients/client-watcher.ts";
import type { AgentConfig } from "../../src/agent/config.ts";
import { FlowSummaryWatch } from "../../src/agent/drain/flow-summary-watch.ts";
import type { FlowObserver } from "../../src/agent/flows/flow-observer.ts";
import { Orphans } from "../../src/agent/follow/orphans.ts";
import type { KernelState } from "../../src/agent/kernel/kernel-state.ts";
import { ownIdentity } from "../../src/cluster/authority/own-identity.ts";
import type { TrackerClient } from "../../src/cluster/rpc/client/tracker-client.ts";
import { lanBudgets } from "../../src/core/failover/packet-budget.ts";
import type { AgentAddress } from "../../src/core/node/state.ts";
import { servedPorts } from "../../src/core/serving/judge.ts";
import { type ProbeHost, probe } from "../../src/host/checks/probes.ts";
import { EchoSocket } from "../../src/host/kernel/sockets/echo-socket.ts";
import { RawIpSocket } from "../../src/host/kernel/sockets/raw-socket.ts";
import { HostWatch } from "../../src/host/proof/host-watch.ts";
import { systemClock as clock } from "../../src/runtime/clock.ts";
import type { Logger } from "../../src/runtime/log.ts";

interface Sources {
  readonly config: AgentConfig;
  readonly kernel: KernelState;
  readonly listeners: Listeners;
  readonly observer: FlowObserver;
  readonly trackers: TrackerClient;
  readonly log: Logger;
}

/** Longest time for which the end of a failover waits for the trackers. */
const listingDeadlineMs = 10_000;

export function serviceParts(
  { config, kernel, listeners, observer, trackers, log }: Sources,
  onChange: () => void,
  resources: AsyncDisposableStack,
): { readonly services: ServiceWatch; readonly orphans: Orphans; readonly keeper: ClaimKeeper } {
  const host: ProbeHost = {
    commands: config.checks ?? [],
    has: (address) => kernel.devices().some(({ addresses }) => addresses.some((own) => own.address === address)),
    reach: (address) => kernel.checkRoutes.reach(address),
    listeners: () => listeners.forCheck(),
  };
  const checks = new CheckRunner({
    probe: (request, signal) => probe(request, host, signal),
    has: host.has,
    onChange,
    clock,
    log,
  });
  const hosts: HostWatch = new HostWatch(resources.use(new EchoSocket()), () => keeper.patience);
  const services = new ServiceWatch({
    checks: resources.use(checks),
    listeners: listeners,
    daemons: resources.use(new Daemons()),
    summaries: resources.use(
      new FlowSummaryWatch({ flowsOf: (address) => observer.flowsOf(address), onChange, clock }),
    ),
    hosts,
    kernel,
    clock,
  });
  const raw = resources.use(new RawIpSocket());
  const orphans = new Orphans({
    list: (query, signal) => trackers.list(query, { signal, deadlineMs: listingDeadlineMs }),
    send: (packet, destination) => raw.send(packet, destination),
    onDone: onChange,
    clock,
    log,
  });
  const keeper = new ClaimKeeper({
    config,
    instance: config.name,
    identity: ownIdentity(),
    restorations: () => kernel.restorations,
    devices: () => kernel.devices(),
    checks: () => checks.reports(),
    missesReply: () => hosts.missesReply,
    budgets: lanBudgets(config, () => clock.monotonicMs()),
    onChange,
    clock,
    log,
  });
  return { services, keeper: resources.use(keeper), orphans: resources.use(orphans) };
}

export function clientPartsOf(
  { kernel, listeners }: Sources,
  resources: AsyncDisposableStack,
): { readonly clients: ClientWatcher } {
  const parts = {
    kernel,
    notes: resources.use(new ClientKernel()),
    listening: ({ private: address, onHost }: AgentAddress) =>
      servedPorts(listeners.report, { address, isPublic: onHost !== undefined }, () => true) ?? [],
    clock,
  };
  return { clients: new ClientWatcher(parts) };
}
