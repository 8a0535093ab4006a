/**
 * Everything that a handover reads or changes outside its own files: the kernel, the mover, the servers and the agent's findings.
 * The steps of a drain and a resume use only this interface, so tests run them against a model of two hosts.
 */

import type { ClientEvidence } from "../../core/api/maintenance.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import type { Fault } from "../../core/maintenance/facts.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import type { PriorityFloor } from "../../host/dataplane/floating/vrrp-rules.ts";
import { listDevices } from "../../host/kernel/devices/device.ts";
import { FrameSocket } from "../../host/kernel/sockets/frame-socket.ts";
import type { Clock } from "../../runtime/clock.ts";
import { lacksBaseline } from "../clients/evidence-file.ts";
import { runsVrrp } from "../keepalived/presence.ts";
import { FloatingKernelReader } from "../kernel-reader.ts";
import { commandMover } from "../movers/commands.ts";
import { keepalivedMover, setVrrpRules } from "../movers/keepalived.ts";
import type { Mover } from "../movers/mover.ts";
import type { DrainRequest, Service } from "../planned/drain-request.ts";
import type { Inquiry } from "../planned/inquiry.ts";
import { type Readiness, readReadiness } from "../planned/readiness.ts";
import { findQuietClients, type UdpWatch } from "../quiet-clients/quiet-clients.ts";
import { announceHeld } from "./announce-held.ts";
import { Checks } from "./checks.ts";
import { readClients } from "./client-facts.ts";
import { findMoverFault, findStoppedPeersMover } from "./mover-facts.ts";
import { floorsInForce } from "./own-servers.ts";
import type { HandoverRecord } from "./record.ts";
import { RecordedServers } from "./recorded-servers.ts";
import { findServices, watchUnsurePorts, withConnections } from "./services.ts";
import type { HandoverSettings } from "./settings.ts";

export interface HandoverContext {
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

export interface HandoverHost extends Disposable {
  readonly kernel: Pick<FloatingKernelReader, "holds" | "bypassed" | "ofPeer" | "numbersOfPeer" | "addressesIn">;
  readonly mover: Mover;
  readonly checks: Pick<Checks, keyof Checks>;
  readonly servers: Pick<RecordedServers, "note" | "toRecord" | "stoppedPorts" | "unserved">;
  /** What the last moves have done to new clients. */
  clients(): ClientEvidence[];
  /** Clients come, and the agent has not counted enough of them for a comparison yet. */
  lacksBaseline(): boolean;
  /** Returns the clients that {@link services} could not find in the kernel's tables. */
  watchPorts(held: readonly FloatingAddress[]): Promise<FlowKey[]>;
  /** The ports about which the peers are asked. */
  services(held: readonly FloatingAddress[], watched: readonly FlowKey[]): Service[];
  withConnections(services: readonly Service[]): Service[];
  /** The peers' answers so far. */
  readiness(asked: DrainRequest | Inquiry): Readiness;
  quietClients(held: readonly FloatingAddress[]): UdpWatch;
  /** Why this host's mover could not take an address over. */
  moverFault(): Promise<Fault | undefined>;
  /** Why no peer's mover could take an address over. */
  peersMoverFault(): Fault | undefined;
  runsVrrp(): boolean;
  floorsInForce(record: HandoverRecord | undefined): readonly PriorityFloor[];
  /** Removes the rules that make keepalived give way, also if the configuration now names another mover. */
  removeVrrpRules(): void;
  /** Tells the neighbours that this host has the addresses. */
  announce(held: readonly IpAddress[]): Promise<void>;
}

export const moverOf = ({ mover, stateDirectory }: HandoverSettings): Mover =>
  mover === undefined ? keepalivedMover() : commandMover(mover, stateDirectory);

/** The host on which this process runs. */
export function openHandoverHost(settings: HandoverSettings, context: HandoverContext): HandoverHost {
  const { served, ignorePorts: ignored = [], atShutdown = false } = settings;
  const resources = new DisposableStack();
  const kernel = resources.use(new FloatingKernelReader());
  const servers = resources.use(new RecordedServers(kernel, settings, context.clock));
  return {
    kernel,
    mover: moverOf(settings),
    checks: new Checks(kernel, settings, context),
    servers,
    clients: () => readClients(kernel, settings),
    lacksBaseline: () => lacksBaseline(settings),
    watchPorts: (held) => watchUnsurePorts(kernel, held, ignored, context),
    services: (held, watched) => findServices(kernel, held, { ignored, onlyServers: atShutdown, watched }),
    withConnections: (services) => withConnections(kernel, services),
    readiness: (asked) => readReadiness(kernel, served, asked, servers.controlOf),
    quietClients: (held) => findQuietClients(kernel, held, settings),
    moverFault: () => findMoverFault(settings, context),
    peersMoverFault: () => findStoppedPeersMover(kernel, settings),
    runsVrrp,
    floorsInForce: (record) => floorsInForce(kernel, record),
    removeVrrpRules: () => setVrrpRules(false),
    async announce(held) {
      using socket = new FrameSocket();
      await announceHeld(held, { socket, devices: listDevices(kernel.routes), rates: settings, clock: context.clock });
    },
    [Symbol.dispose]: () => resources.dispose(),
  };
}
