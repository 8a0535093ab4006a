/** An agent or a gateway without a kernel. It checks fences, keeps its state, and reports like a real node. */

import type { DesiredState } from "../../src/cluster/rpc/codec/node-codec.ts";
import type { NodeSession } from "../../src/coordinator/nodes/fenced-node.ts";
import { type IpAddress, ipAddressFromBytes } from "../../src/core/flow/address.ts";
import { isSelected, type Port } from "../../src/core/flow/port.ts";
import { type Fence, judgeFence } from "../../src/core/node/fence.ts";
import type { ReceiptBook } from "../../src/core/node/receipts.ts";
import {
  type AgentAddress,
  type AgentState,
  type GatewayState,
  hasSwitched,
  noWatch,
  type ShardPosition,
  type WatchOrder,
} from "../../src/core/node/state.ts";
import {
  type DrainReport,
  emptyStatus,
  type HookReport,
  type HostingReport,
  type NodeFault,
  type NodeFeature,
  type NodeHello,
  type NodeKind,
  type NodeStatus,
  nodeFeatures,
  type ProofReport,
} from "../../src/core/node/status.ts";

/** All flows of these nodes have this port. */
export const flowPort: Port = "tcp/443";

export const movesFlows = ({ moving }: AgentAddress): boolean => isSelected(moving, "tcp", 443);

export class FakeNode {
  readonly name: string;
  readonly kind: NodeKind;
  readonly #number: number;
  /** The addresses of its device. */
  readonly ownAddresses: readonly IpAddress[];
  readonly inbox: DesiredState[] = [];
  readonly outbox: NodeStatus[] = [];
  session: NodeSession | undefined;
  mtu = 1500;
  held: Fence | undefined;
  /** Undefined: it keeps none, as nodes up to version 0.2.0. */
  receipts: ReceiptBook | undefined;
  agentState: AgentState | undefined;
  gatewayState: GatewayState | undefined;
  /** It has no LAN to ask. */
  features: readonly NodeFeature[] = nodeFeatures.filter((feature) => feature !== "claims");
  claims: NodeStatus["claims"];
  unreached: NodeStatus["unreached"];
  faults: readonly NodeFault[] = [];
  /** Set if they differ from those of its hello. */
  devices: NodeStatus["devices"];
  /** Called after each state that was applied. */
  onApply: (() => void) | undefined;
  /** Open flows by public address. */
  readonly flows = new Map<IpAddress, number>();
  /** Changes or withholds a report. */
  alterDrain = (report: DrainReport): DrainReport[] => [report];
  readonly #atSwitch = new Map<string, number>();
  readonly #cut = new Map<string, number>();
  readonly #proofs = new Map<string, ProofReport>();
  refused: string[] = [];
  /** Why this host does not forward packets to the owners that it follows. */
  interruption: string | undefined;
  offlineHook = false;
  resetsConnections = true;
  listeners: NodeStatus["listeners"];
  latePorts: NodeStatus["latePorts"];
  /** Result of the offline hook. If undefined, the hook never reports one. */
  hookOutcome: HookReport["outcome"] | undefined = "done";
  /** Report about the hosted tracker. Undefined if the node hosts none. */
  hosting: HostingReport | undefined;
  /** Identifies the run of the process. Changes with {@link restart}. */
  boot = 0;
  /** Identifies the run of the kernel. Changes with {@link reboot}. */
  kernel = 0;
  /** Whether its kernel answers probes through channels. */
  answers = true;
  /** If false, a gateway still sees packets of the translations that retire. */
  retires = true;
  /** The node was cut off and has received no state since, so it does not know what happened to its connections. */
  estranged = false;
  /** Whether it probes the kernels behind its channels. */
  probes = true;
  readonly #probes = new Map<number, { sent: bigint; answered: bigint }>();
  watched: WatchOrder = noWatch;
  /** Watched hosts that do not answer this node. */
  readonly silentHosts = new Set<IpAddress>();
  failsChecks = false;
  /** Undefined: its checks don't say, like those of version 0.7.0. */
  isCertificateExpired: boolean | undefined;
  deferral: "deferred" | "overdue" | undefined;
  /** Ids of the cut orders that it reports as done. */
  cutsDone: readonly number[] = [];
  packets = 0n;
  opened = 0;
  /** Positions of its snapshots and barriers in the event stream. */
  positions: readonly ShardPosition[] = [{ shard: 3, sequence: 9n }];

  constructor(name: string, kind: NodeKind, number: number) {
    this.name = name;
    this.kind = kind;
    this.#number = number;
    const lastBytes = kind === "agent" ? [number, number + 100] : [number];
    this.ownAddresses = lastBytes.map((last) => ipAddressFromBytes(Uint8Array.of(10, 77, 0, last)));
  }

  flowsOf(address: IpAddress): number {
    return this.flows.get(address) ?? 0;
  }

  hello(): NodeHello {
    const addresses = this.ownAddresses.map((address) => ({ address, prefixLength: 24 }));
    return {
      name: this.name,
      kind: this.kind,
      boot: this.boot.toString(16).padStart(32, "0"),
      version: "0.1.0",
      ...(this.kind === "agent" && { kernel: this.kernel.toString(16).padStart(48, "0") }),
      ...(this.held && { held: this.held }),
      ...(this.receipts && { receiptCover: this.receipts.watermark }),
      devices: [
        {
          name: "eth0",
          linkAddress: `02:00:00:00:00:${this.#number.toString(16).padStart(2, "0")}`,
          mtu: this.mtu,
          addresses,
        },
      ],
      privateAddresses: this.kind === "agent" ? addresses.map(({ address }) => address) : [],
      channels: this.kind === "agent" ? ["direct", "vxlan"] : [],
      publicMtu: this.kind === "gateway" ? this.mtu : 0,
      features: this.features,
      ...(this.watched.peers && { peers: this.watched.peers }),
      offlineHook: this.offlineHook,
      resetsConnections: this.resetsConnections,
    };
  }

  apply(desired: DesiredState): void {
    const verdict = judgeFence(this.held, desired.fence);
    if (verdict.kind === "refuse") {
      this.refused.push(verdict.reason);
      return;
    }
    this.held = desired.fence;
    this.estranged = false;
    if (desired.kind === "agent") this.agentState = desired.state;
    else this.gatewayState = desired.state;
    this.#follow();
    this.onApply?.();
    this.report();
  }

  /** Removes all kernel state, as a reboot does. */
  reboot(): void {
    this.held = undefined;
    this.agentState = undefined;
    this.gatewayState = undefined;
    this.#proofs.clear();
    this.flows.clear();
    this.#probes.clear();
    this.kernel++;
  }

  /** A reboot after which the last state is restored from disk. All connections are lost. */
  powerCycle(): void {
    this.flows.clear();
    this.#probes.clear();
    this.kernel++;
    this.restart();
  }

  /** Restarts the process. The kernel keeps its connections, but the process loses its counters. */
  restart(): void {
    this.boot++;
    this.#cut.clear();
    this.#atSwitch.clear();
    this.#follow();
  }

  /** Resets the probes, as if the kernels behind its channels had never answered. */
  forgetProbes(): void {
    this.#probes.clear();
  }

  probe(link: number, probes: bigint, answered: boolean): void {
    if (!this.probes) return;
    const { sent, answered: before } = this.#probes.get(link) ?? { sent: 0n, answered: 0n };
    this.#probes.set(link, { sent: sent + probes, answered: before + (answered ? probes : 0n) });
    this.report();
  }

  open(address: IpAddress, flows: number): void {
    this.flows.set(address, this.flowsOf(address) + flows);
    this.report();
  }

  close(address: IpAddress): void {
    this.flows.set(address, 0);
    this.report();
  }

  noteProof(id: string, sender: string, mtu: number): void {
    if (this.#proofs.has(`${id} ${sender}`)) return;
    this.#proofs.set(`${id} ${sender}`, { id, sender, mtu });
    this.report();
  }

  report(): void {
    if (this.session !== undefined) this.outbox.push(this.status());
  }

  status(): NodeStatus {
    const agent = this.agentState;
    const gateway = this.gatewayState;
    const checks = [...(agent?.checks ?? []), ...this.watched.checks];
    const { hosts } = this.watched;
    return {
      ...emptyStatus,
      ...(this.held && { applied: this.held }),
      faults: this.faults,
      ...(this.listeners && { listeners: this.listeners }),
      ...(this.latePorts && { latePorts: this.latePorts }),
      ...(this.unreached && { unreached: this.unreached }),
      ...(this.claims && { claims: this.claims }),
      ...(checks.length > 0 && {
        checks: checks.map(({ check, address }) => ({
          check,
          address,
          passing: !this.failsChecks,
          message: "said",
          ...(this.isCertificateExpired !== undefined && { isCertificateExpired: this.isCertificateExpired }),
          ...(this.deferral && { passing: false, [this.deferral]: true }),
        })),
      }),
      ...(hosts.length > 0 && { hosts: hosts.map((host) => ({ host, answers: !this.silentHosts.has(host) })) }),
      ...(this.devices && { devices: this.devices }),
      barriers: (agent?.barriers ?? []).map(({ id }) => ({ id, positions: this.positions, flows: 0 })),
      loads: this.#loadIds().map((id) => ({ id, entries: 0 })),
      proofs: [...this.#proofs.values()],
      drains: (agent?.addresses ?? [])
        .filter((entry) => entry.watchDrain || entry.follows.length > 0)
        .map((entry) => ({
          address: entry.address,
          generation: entry.generation,
          open: movesFlows(entry) ? this.flowsOf(entry.address) : 0,
          opened: this.opened,
          ...(entry.cuts && { cutsDone: this.cutsDone }),
          ...(entry.cut && !this.resetsConnections && { unresettable: this.flowsOf(entry.address) }),
          cut: this.#cut.get(`${entry.address} ${entry.generation}`) ?? 0,
          ...(this.#atSwitch.has(`${entry.address} ${entry.generation}`) && {
            atSwitch: this.#atSwitch.get(`${entry.address} ${entry.generation}`) ?? 0,
          }),
        }))
        .flatMap(this.alterDrain),
      links: (agent?.links ?? []).map(({ id }) => ({
        id,
        followedPackets: this.packets,
        followedBytes: this.packets * 100n,
        returnedPackets: this.packets,
        returnedBytes: this.packets * 100n,
        unknownPackets: 0n,
        refusedPackets: 0n,
        superseded: 0n,
        probesSent: this.#probes.get(id)?.sent ?? 0n,
        probesAnswered: this.#probes.get(id)?.answered ?? 0n,
        ...(this.interruption !== undefined && { interruption: this.interruption }),
      })),
      hooks: this.#hooks(),
      ...(this.hosting && { hosting: this.hosting }),
      retired: (gateway?.accepts ?? [])
        .filter(({ retiring }) => retiring && this.retires)
        .map((accept) => accept.private),
    };
  }

  /** An agent also reports the resets of orphans as loads. */
  #loadIds(): readonly string[] {
    const { addresses = [], orphans = [] } = this.agentState ?? {};
    return [...addresses.flatMap(({ follows }) => follows.map(({ loadId }) => loadId)), ...orphans.map(({ id }) => id)];
  }

  #hooks(): HookReport[] {
    const id = this.agentState?.offline;
    return id === undefined || this.hookOutcome === undefined
      ? []
      : [{ id, outcome: this.hookOutcome, message: "said" }];
  }

  #follow(): void {
    if ((this.agentState?.discards ?? []).length > 0)
      for (const address of this.flows.keys())
        if (!this.agentState?.addresses.some((entry) => entry.address === address)) this.flows.delete(address);
    for (const entry of this.agentState?.addresses ?? []) {
      const key = `${entry.address} ${entry.generation}`;
      if (hasSwitched(entry.egress) && entry.watchDrain && !this.#atSwitch.has(key))
        this.#atSwitch.set(key, this.flowsOf(entry.address));
      if (!entry.cut || !this.resetsConnections || !movesFlows(entry)) continue;
      this.#cut.set(key, (this.#cut.get(key) ?? 0) + this.flowsOf(entry.address));
      this.flows.set(entry.address, 0);
    }
  }
}
