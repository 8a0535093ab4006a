/** Creates the parts that publish an agent's flow events (bus, publisher, observer), and their metrics. */

import { Gauge, type Registry } from "prom-client";
import { FlowPublisher } from "../../cluster/bus/flow-publisher.ts";
import { connectBus, type NatsBus } from "../../cluster/bus/nats.ts";
import type { TrackerClient } from "../../cluster/rpc/client/tracker-client.ts";
import { Layouts } from "../../core/flow/layouts.ts";
import { markLayout } from "../../host/dataplane/nft/mark.ts";
import { systemClock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { AgentConfig } from "../config.ts";
import { ConnectionEvents, type ConnectionHost } from "../connections/connection-events.ts";
import { RunFile } from "../connections/run-file.ts";
import { registerCount, registerCounter } from "../counts.ts";
import { FlowObserver } from "./flow-observer.ts";
import type { HostListings } from "./host-listings.ts";
import { HostLookups } from "./host-lookups.ts";
import type { ListedFlows } from "./listings.ts";
import { NameHold } from "./name-hold.ts";
import type { ObserverParts } from "./observer-parts.ts";

export interface FlowEvents {
  readonly bus: Pick<NatsBus, "trouble" | "publish" | "connected" | "connection">;
  readonly observer: FlowObserver;
  readonly publisher: FlowPublisher;
  readonly connections: ConnectionEvents;
  readonly nameHold: NameHold;
}

export interface FlowEventsParts extends Required<Pick<ObserverParts, "onClientEnded" | "visitSent">> {
  readonly config: AgentConfig;
  readonly boot: Uint8Array;
  readonly listings: HostListings;
  readonly listed: ListedFlows | undefined;
  readonly trackers: TrackerClient;
  readonly host: ConnectionHost;
  readonly log: Logger;
}

export function openFlowEvents(parts: FlowEventsParts, resources: AsyncDisposableStack): FlowEvents {
  const { config, boot, listings, listed, log } = parts;
  const bus = resources.use(
    connectBus({ servers: config.nats.servers, learns: true, name: `agent ${config.name}`, log }),
  );
  const { name: instance, shards } = config;
  const layouts = new Layouts(shards);
  const connections: ConnectionEvents = new ConnectionEvents({
    instance,
    bus,
    trackers: parts.trackers,
    host: parts.host,
    bufferBytes: config.events.connectionBufferBytes,
    countBytes: config.events.countBytes,
    file: new RunFile(config.stateDirectory),
    observer: () => observer,
    clock: systemClock,
    log,
  });
  const nameHold = new NameHold();
  const publisher = resources.use(
    new FlowPublisher({
      bus,
      instance,
      shards,
      layouts,
      boot,
      hold: () => nameHold.hold ?? connections.lastRun.hold,
      // After a crash, the next run can report only the ends of flows that the trackers still have.
      beforeEnds: () => connections.sender.untilStored(),
      flush: config.events,
      bufferedMax: config.events.waitingMax,
      digestOf: (shard) => observer.digestOf(shard),
      onSnapshotNeeded: (shard, reason) => observer.publishShard(shard, reason),
      onError: (error) => log.warn({ error }, "could not publish flow events; trying again"),
      onMalformed: (reason) => log.warn({ reason }, "ignored a request for a snapshot that can't be read"),
    }),
  );
  const marks = markLayout(config.markMask);
  const lookups = resources.use(new HostLookups());
  const observer = new FlowObserver({
    instance,
    shards,
    marks,
    layouts,
    listings,
    lookups,
    listed,
    visitSent: parts.visitSent,
    sink: publisher,
    onClientEnded: parts.onClientEnded,
    connections,
    clock: systemClock,
    log,
  });
  return { bus, observer: resources.use(observer), publisher, connections, nameHold };
}

export function flowEventMetrics(registry: Registry, { observer, publisher, connections }: FlowEvents): void {
  const gauge = (name: string, help: string, read: () => number): void => {
    new Gauge({
      name: `baton_agent_${name}`,
      help,
      registers: [registry],
      collect() {
        this.set(read());
      },
    });
  };
  const count = (name: string, help: string, read: () => number): void => registerCount(registry, name, help, read);
  registerCounter(
    registry,
    "connection_events",
    "Connection events that NATS has stored.",
    () => connections.sender.stored,
  );
  registerCounter(
    registry,
    "connection_events_dropped",
    "Connection events dropped at a full buffer.",
    () => connections.queue.counts.dropped,
  );
  registerCounter(
    registry,
    "connection_gaps",
    "Gaps reported in the connection events.",
    () => connections.queue.counts.gaps,
  );
  registerCounter(
    registry,
    "comparison_seconds",
    "Processor time of the regular comparisons of the flows with the kernel.",
    () => observer.comparisons.processorMs / 1_000,
  );
  registerCounter(
    registry,
    "comparisons",
    "Comparisons of all flows with the sockets.",
    () => observer.comparisons.scans,
  );
  gauge("connection_events_waiting", "Connection events that wait for NATS.", () => connections.queue.waiting);
  count("flows_opened", "Connections opened since the agent started.", () => observer.openedEver);
  count(
    "flow_overflows",
    "Times that connection events were lost, mostly because the kernel's buffer overflowed.",
    () => observer.overflows,
  );
  count("flow_messages", "Flow event messages stored since the agent started.", () => publisher.messages);
  gauge("flow_changes_waiting", "Flow changes that wait to be published.", () => publisher.buffered);
  count(
    "flow_changes_dropped",
    "Flow changes dropped because the buffer was full; snapshots replace them.",
    () => publisher.dropped,
  );
  gauge(
    "flow_window_seconds",
    "Time for which changes are currently collected before they are sent.",
    () => publisher.windowMs / 1_000,
  );
  gauge(
    "cluster_flow_messages_per_second",
    "Flow event messages a second of the whole cluster, estimated from this agent's own messages.",
    () => publisher.clusterMessagesPerSecond,
  );
}
