/** An instance on a LAN. The product's claims, echo requests and bypass stand between its orders and its kernel, as in the agent. */

import type { DesiredState } from "../../../src/cluster/rpc/codec/node-codec.ts";
import { troubleLists, withCause } from "../../../src/core/api/cause.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { bypassSilent } from "../../../src/core/node/bypass.ts";
import { judgeFence } from "../../../src/core/node/fence.ts";
import { ReceiptBook } from "../../../src/core/node/receipts.ts";
import type { AgentState, WatchOrder } from "../../../src/core/node/state.ts";
import { type NodeStatus, nodeFeatures } from "../../../src/core/node/status.ts";
import { HostWatch } from "../../../src/host/proof/host-watch.ts";
import { LanHost } from "../../support/simulated-lan.ts";
import { SimulatedNode } from "../control-plane/node.ts";
import type { World } from "../control-plane/world.ts";

const roundMs = 250;

export class Host extends SimulatedNode {
  lan = new LanHost(this.name);
  /** The connections that the last power cut has ended. */
  lost: ReadonlyMap<IpAddress, number> = new Map();
  hasRouter = true;
  readonly #world: World;
  #echoes = this.#newEchoes();
  /** The agent saves it on its disk. */
  #order: WatchOrder | undefined;

  constructor(world: World, name: string, number: number) {
    super(world, name, "agent", number);
    this.#world = world;
    this.features = nodeFeatures;
  }

  override get isReachable(): boolean {
    return this.hasPower && this.lan.cable === "plugged";
  }

  /** Its server is stopped, but no check shows that, and its agent still runs. */
  get isRetired(): boolean {
    return this.#world.revoked.has(this.name);
  }

  get serves(): boolean {
    return this.isReachable && !this.isRetired && !this.failsChecks;
  }

  answersFor(address: IpAddress): boolean {
    return this.isReachable && this.lan.has.has(address);
  }

  /** The trackers list a dead host's connections until its agent is back. */
  override trackedFlowsOf(address: IpAddress): number {
    return this.hasPower ? this.flowsOf(address) : (this.lost.get(address) ?? 0);
  }

  override start(): void {
    this.lan.restart(this.hasPower ? "agent" : "host");
    this.#echoes = this.#newEchoes();
    super.start();
    if (this.#order !== undefined) this.#watchHosts(this.#order);
    this.#update();
    this.clock.after(this.#world.random.between(0, roundMs), () => this.clock.every(roundMs, () => this.#round()));
  }

  override cutPower(): void {
    this.lost = new Map(this.flows);
    this.lan.has.clear();
    super.cutPower();
  }

  /** Another machine takes its place. */
  eraseDisk(): void {
    this.reboot();
    [this.lan, this.receipts, this.#order] = [new LanHost(this.name), new ReceiptBook(), undefined];
  }

  override apply(desired: DesiredState): void {
    if (desired.kind !== "agent" || judgeFence(this.held, desired.fence).kind === "refuse") return;
    this.lan.replace(desired.state);
    this.claims = this.lan.claims.reports();
    super.apply({ ...desired, state: this.#kernelState() });
  }

  override watch(order: WatchOrder): void {
    this.#order = order;
    this.lan.watch(order);
    this.#watchHosts(order);
  }

  override status(): NodeStatus {
    const troubles = troubleLists(withCause("takeover", this.lan.claims.troubles()));
    return { ...super.status(), hosts: this.#echoes.reports(), ...troubles };
  }

  #watchHosts(order: WatchOrder): void {
    this.#echoes.watch(order);
    super.watch(order);
  }

  #newEchoes(): HostWatch {
    const replies: number[] = [];
    const passes = (from: Host, to: Host): boolean =>
      from.isReachable && to.isReachable && !from.lan.loses("out") && !to.lan.loses("in");
    const send = (to: IpAddress, tag: number): boolean => {
      const other = this.#world.agentWith(to);
      if (other instanceof Host && passes(this, other) && passes(other, this)) replies.push(tag);
      return true;
    };
    return new HostWatch({ send, receive: () => replies.splice(0) }, () => this.lan.patience);
  }

  #round(): void {
    const before = [...this.lan.has].join();
    this.lan.isHealthy = !this.failsChecks;
    this.lan.missesReply = this.#echoes.missesReply;
    this.lan.round(
      hostsOf(this.#world).map(({ lan }) => lan),
      this.hasRouter,
    );
    this.#echoes.tick(this.clock.monotonicMs());
    const after = [...this.lan.has].join();
    if (after !== before) this.#world.transcript.write(`${this.name} decides to answer for ${after || "nothing"}`);
    this.#update();
  }

  #update(): void {
    this.claims = this.lan.claims.reports();
    if (this.agentState !== undefined) this.agentState = this.#kernelState();
    this.report();
  }

  #kernelState(): AgentState {
    const answers = (host: IpAddress): boolean => this.isReachable && this.#world.agentWith(host)?.isReachable === true;
    return bypassSilent(
      this.lan.state,
      this.watched.hosts.map((host) => ({ host, answers: answers(host) })),
    );
  }
}

export function hostsOf({ agents }: World): Host[] {
  return agents.filter((agent) => agent instanceof Host);
}
