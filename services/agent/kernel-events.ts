/** Connects the kernel's events to the agent's parts: those of connections, and copies of packets. */
import type { Agent } from "../../src/agent/agent.ts";
import { resendFirstPackets } from "../../src/agent/channels/first-packets.ts";
import { answerProof } from "../../src/agent/channels/proof-echo.ts";
import type { Listeners } from "../../src/agent/checks/listeners.ts";
import type { AgentConfig } from "../../src/agent/config.ts";
import type { ConnectionEvents } from "../../src/agent/connections/connection-events.ts";
import type { DatagramFlows } from "../../src/agent/drain/datagram-flows.ts";
import type { FlowObserver } from "../../src/agent/flows/flow-observer.ts";
import type { HostListings } from "../../src/agent/flows/host-listings.ts";
import { Tracking } from "../../src/agent/flows/tracking.ts";
import { type UnknownPackets, unknownPacketLog } from "../../src/agent/follow/unknown-packets.ts";
import { hostedPorts, planHosting } from "../../src/agent/hosting/config.ts";
import type { KernelState } from "../../src/agent/kernel/kernel-state.ts";
import { readingPauseMs } from "../../src/core/flow/reading-pause.ts";
import { withoutSuperseded } from "../../src/core/flow/superseded.ts";
import type { TranslatedResets } from "../../src/host/connections/translated-resets.ts";
import { logGroups } from "../../src/host/dataplane/nft/names.ts";
import { conntrackUsage } from "../../src/host/kernel/conntrack/conntrack.ts";
import { subscribeConntrack } from "../../src/host/kernel/conntrack/conntrack-events.ts";
import { NflogSubscription } from "../../src/host/kernel/nftables/nflog.ts";
import type { LoggedPacket } from "../../src/host/kernel/nftables/nflog-source.ts";
import { RawIpSocket } from "../../src/host/kernel/sockets/raw-socket.ts";
import { countTcpSockets } from "../../src/host/kernel/sockets/socket-count.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import type { Logger } from "../../src/runtime/log.ts";

interface TrackingSources {
  readonly config: AgentConfig;
  readonly kernel: KernelState;
  readonly observer: FlowObserver;
  readonly connections: Pick<ConnectionEvents, "miss">;
  readonly listings: HostListings;
  readonly listeners: Listeners;
  readonly log: Logger;
  fail(error: Error): void;
}

export function trackingOf(sources: TrackingSources): Tracking {
  const { config, kernel, observer, listings, listeners, log, fail } = sources;
  const { ports, watchMs, eventBufferBytes } = config.conntrack;
  const hosted = config.hosting.enabled ? hostedPorts(planHosting(config)).map(({ port }) => port) : [];
  return new Tracking({
    kind: config.tracking,
    ports,
    watchMs,
    host: kernel.tracking,
    retrack: () => kernel.retrack(),
    subscribe: (onEvents) =>
      subscribeConntrack({
        handle(rows) {
          const batch =
            kernel.isAtRest && config.events.windowMaxMs > 0 ? withoutSuperseded(rows, observer.outlasts) : undefined;
          observer.onConnections(batch?.records ?? rows, batch?.brief);
          onEvents();
        },
        overflow: () => observer.onOverflow(),
        fail,
        gatherMs: (events, inRow) => readingPauseMs(config.events, kernel.isAtRest, events, inRow),
        receiveBufferBytes: eventBufferBytes,
      }),
    onStop: () => sources.connections.miss("tracking-paused"),
    catchUp: (reason) => observer.publishAll(reason),
    enterOpen: (state) => listings.enterOpen(state),
    forgetOpen: () => listings.forgetOpen(),
    usage: conntrackUsage,
    countSockets: countTcpSockets,
    servedPorts: () => listeners.udpServers([...hosted, config.rehearsalPort ?? 0]),
    clock: systemClock,
    log,
  });
}

interface PacketTakers {
  readonly agent: Agent;
  readonly unknownPackets: UnknownPackets;
  readonly datagrams: DatagramFlows;
  readonly translatedResets: TranslatedResets;
  readonly log: Logger;
}

/** Proof packets are captured in full, because their size is part of the proof. */
const proofSnapBytes = 65_535;

export async function subscribePackets(
  { agent, unknownPackets, datagrams, translatedResets, log }: PacketTakers,
  fail: (error: Error) => void,
  resources: AsyncDisposableStack,
): Promise<void> {
  const raw = resources.use(new RawIpSocket());
  const unknown = (packets: readonly LoggedPacket[]) => {
    for (const packet of packets) unknownPackets.onPacket(packet.payload);
  };
  resources.use(await NflogSubscription.open({ ...unknownPacketLog, handle: unknown, fail }));
  const endings = (packets: readonly LoggedPacket[]) => {
    for (const { group, payload } of packets)
      if (group === logGroups.cut) translatedResets.onPacket(payload);
      else datagrams.onRefusal(payload, agent.state);
  };
  resources.use(await NflogSubscription.open({ groups: [logGroups.refused, logGroups.cut], handle: endings, fail }));
  resources.use(await resendFirstPackets(raw, fail));
  const proofs = (packets: readonly LoggedPacket[]) => echo(packets, agent, raw, log);
  const groups = [logGroups.proofAtOwner];
  resources.use(await NflogSubscription.open({ groups, snapBytes: proofSnapBytes, handle: proofs, fail }));
}

function echo(packets: readonly LoggedPacket[], agent: Agent, raw: RawIpSocket, log: Logger): void {
  for (const packet of packets) {
    const answer = agent.state === undefined ? undefined : answerProof(packet.payload, agent.state);
    if (answer === undefined) continue;
    const outcome = raw.send(answer.packet, answer.destination);
    if (!outcome.ok) log.warn({ errno: outcome.errno }, "could not answer a path test");
  }
}
