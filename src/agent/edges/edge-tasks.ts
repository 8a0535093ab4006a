/**
 * What an agent does for addresses without gateways, besides its rules: it announces them, proves their channels and
 * their segment, and introduces their quiet connections to a new path.
 */

import { probeReserves } from "../../core/failover/packet-budget.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { AgentState } from "../../core/node/state.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import { FirewallKeepAlives } from "../../host/connections/firewall-keep-alives.ts";
import { KernelConnections } from "../../host/connections/kernel-connections.ts";
import { type MarkLayout, probingMark } from "../../host/dataplane/nft/mark.ts";
import { logGroups } from "../../host/dataplane/nft/names.ts";
import { proofSnapBytes } from "../../host/dataplane/packets/proof.ts";
import type { NetworkDevice } from "../../host/kernel/devices/device.ts";
import { NflogSubscription } from "../../host/kernel/nftables/nflog.ts";
import { SharedListings } from "../../host/kernel/shared-listings.ts";
import { FrameSocket } from "../../host/kernel/sockets/frame-socket.ts";
import { RawIpSocket } from "../../host/kernel/sockets/raw-socket.ts";
import { Prover } from "../../host/proof/prover.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { ProcessorBudget } from "../../runtime/processor-budget.ts";
import { proofsToSend } from "../channels/paths.ts";
import { drainBudget } from "../drain/budget.ts";
import { Announcer, type AnnouncerParts } from "./announcer.ts";
import { ArrivalProofs } from "./arrival-proofs.ts";
import { KernelLan } from "./lan.ts";
import { newPaths } from "./new-paths.ts";
import { SegmentQuestions } from "./segment-questions.ts";

export interface EdgeTasksParts extends Pick<AnnouncerParts, "askForRival" | "budgets"> {
  readonly instance: string;
  readonly kernel: { readonly marks: MarkLayout; devices(): readonly NetworkDevice[] };
  readonly onProven: () => void;
  readonly fail: (error: Error) => void;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Enough processor time to send keep-alive packets on a few thousand connections at the full rate. */
const keepAliveSavingsMs = 500;

/** Closing the sockets of a segment's proof blocks the agent, so that waits until the switch is over. */
const lanLingerMs = 5_000;

export class EdgeTasks implements AsyncDisposable {
  readonly #parts: EdgeTasksParts;
  readonly #resources = new AsyncDisposableStack();
  readonly #announcer: Announcer;
  readonly #prover: Prover;
  readonly #arrivals: ArrivalProofs;
  readonly #lan: KernelLan;
  readonly #segments: SegmentQuestions;
  #lanUsedMs = 0;
  readonly #connections: KernelConnections;
  readonly #keepAlives: FirewallKeepAlives;
  /** The subscription to the test packets that arrive. It is opened when a state first asks for a proof. */
  #subscription: Promise<unknown> | undefined;

  constructor(parts: EdgeTasksParts) {
    const { instance, kernel, askForRival, budgets, clock, log } = parts;
    this.#parts = parts;
    const raw = this.#resources.use(new RawIpSocket());
    const socket = this.#resources.use(new FrameSocket());
    this.#announcer = this.#resources.use(
      new Announcer({ socket, devices: () => kernel.devices(), askForRival, budgets, clock, log }),
    );
    this.#arrivals = this.#resources.use(
      new ArrivalProofs({ instance, socket, devices: () => kernel.devices(), clock, log }),
    );
    // A remap waits in its segment test while earlier ones are not announced, so a drain keeps the pace of the announcements.
    const spend = (device: number, send: () => void): boolean =>
      !this.#announcer.isBehindAt(device) && budgets.probes.spend(device, { reserve: probeReserves.ordinary }, send);
    this.#lan = this.#resources.use(new KernelLan(socket, () => kernel.devices(), spend));
    this.#segments = this.#resources.use(new SegmentQuestions({ lan: this.#lan, onChange: parts.onProven, clock }));
    const listings = new SharedListings();
    this.#connections = this.#resources.use(new KernelConnections(kernel.marks, listings));
    const account = new ProcessorBudget(clock).open({ share: drainBudget.keepAlives, savingsMs: keepAliveSavingsMs });
    this.#keepAlives = this.#resources.use(new FirewallKeepAlives({ clock, log, account, listings }));
    this.#prover = new Prover({
      sender: instance,
      send: (packet, destination, link) => raw.send(packet, destination, probingMark(kernel.marks, link)),
      nowMs: () => clock.monotonicMs(),
    });
  }

  /** Takes a state that a coordinator has just sent. */
  sync(state: AgentState): void {
    const proofs = proofsToSend(state);
    this.#announcer.sync(state);
    if (proofs.length > 0) this.#subscription ??= this.#subscribe().catch(this.#parts.fail);
    this.#prover.want({ proofs, probeSource: state.probeSource });
    this.#arrivals.sync(state);
    this.#segments.sync(state.segments);
    this.#lanUsedMs = this.#parts.clock.monotonicMs();
    this.#keepAlives.set(newPaths(state, this.#connections));
  }

  announce(state: AgentState, anew: readonly IpAddress[]): void {
    this.#announcer.announce(state, anew);
  }

  disconnected(): void {
    this.#announcer.disconnected();
  }

  tick(): void {
    this.#announcer.tick();
    this.#keepAlives.tick();
    for (const prover of this.#provers) prover.send();
    const isIdle = this.#segments.reports().length === 0;
    if (isIdle && this.#parts.clock.monotonicMs() - this.#lanUsedMs >= lanLingerMs) this.#lan[Symbol.dispose]();
  }

  reports(): Pick<NodeStatus, "proofs" | "segments"> {
    const awaited = this.#arrivals.awaited();
    const segments = this.#segments.reports();
    const proofs = this.#prover.reports().filter(({ id }) => !awaited.has(id));
    return { proofs, ...(segments.length > 0 && { segments }) };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#subscription;
    await this.#resources.disposeAsync();
  }

  get #provers(): readonly Prover[] {
    return [this.#prover, this.#arrivals.prover];
  }

  async #subscribe(): Promise<void> {
    const { onProven, fail } = this.#parts;
    const subscription = await NflogSubscription.open({
      groups: [logGroups.proofAtHolder],
      snapBytes: proofSnapBytes,
      // A remap waits for its proofs, and the kernel would hold a single one for 10 to 20 ms.
      gatherPackets: 1,
      handle: (packets) => {
        if (packets.filter(({ payload }) => this.#provers.some((prover) => prover.receive(payload))).length > 0)
          onProven();
      },
      fail,
    });
    this.#resources.use(subscription);
    for (const prover of this.#provers) prover.send();
  }
}
