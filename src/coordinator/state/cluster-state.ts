/**
 * Everything that a leader knows: the inventory, the remaps and the nodes. Computes every node's desired state from it.
 *
 * All methods are synchronous.
 */

import type { Explanation } from "../../core/api/cause.ts";
import { type CurrentDrain, type DrainView, drainViewOf } from "../../core/evacuation/drain-view.ts";
import { type IpAddress, prefixContains } from "../../core/flow/address.ts";
import { changedLayouts, type LayoutMap } from "../../core/flow/layout.ts";
import {
  applyEntry,
  emptyInventory,
  type Inventory,
  type InventoryEntry,
  type Reservation,
} from "../../core/inventory/inventory.ts";
import { compareText, entriesAfter, mappingKey } from "../../core/node/gateway-change.ts";
import type { HostDrainOrder, LinkId } from "../../core/node/state.ts";
import type { NodeHello, NodeKind } from "../../core/node/status.ts";
import type { Reach } from "../../core/reach/moves.ts";
import { type AddressRemaps, addressRemapsOf, instancesOf, laterOf } from "../../core/remap/address-remaps.ts";
import { ownChecks } from "../../core/remap/checks.ts";
import { withCurrentLinks } from "../../core/remap/current-links.ts";
import { type Survey, surveyOf } from "../../core/remap/edges/survey.ts";
import { hasEnded } from "../../core/remap/phase.ts";
import { type ProjectionConfig, projectAgent, withSpares } from "../../core/remap/projection.ts";
import type { Holdings } from "../../core/remap/proposal.ts";
import type { RemapRecord, RemapState } from "../../core/remap/record.ts";
import { renumberedAddress, renumberedRemap } from "../../core/remap/renumbering.ts";
import { isHeldBack } from "../../core/remap/switching.ts";
import type { View } from "../../core/remap/waits.ts";
import type { AgentFacts, GatewayFacts, World } from "../../core/remap/world.ts";
import { type Content, FencedNode, type Leadership } from "../nodes/fenced-node.ts";
import { endedRemapsMax } from "../store/stored-steps.ts";
import { AddressIndex } from "./address-index.ts";
import { EdgeIndex } from "./edge-index.ts";
import { FloatingIndex } from "./floating-index.ts";
import { GatewayProjection } from "./gateway-projection.ts";
import { HostClaims } from "./host-claims.ts";
import { addressesOf, HostIndex } from "./host-index.ts";
import { RemapIndex } from "./remap-index.ts";

/** Number of recently assigned links that are not assigned again while others are free. */
const recentLinksMax = 512;
/** Addresses in one step of {@link ClusterState.load}. */
const loadedAtOnce = 200;

/** Learns whose records change. It hears of an address before and after, because its instances may differ. */
export interface ChangeListener {
  node(name: string): void;
  address(address: IpAddress): void;
  remap(id: string): void;
}

export class ClusterState implements Holdings {
  readonly config: ProjectionConfig;
  readonly floating = new FloatingIndex();
  readonly edges = new EdgeIndex();
  /** Why addresses of an instance have no working failover, by its name. */
  failoverTroubles: ReadonlyMap<string, readonly Explanation[]> = new Map();
  /** Says which hosts are refused a node's name, by that name. */
  nameTroubles: ReadonlyMap<string, string> = new Map();
  /** The addresses of the owners of such names, by the node that is to send them echo requests. */
  nameProbes: ReadonlyMap<string, readonly IpAddress[]> = new Map();
  /** Which member can't reach which service. */
  reach: Reach | undefined;
  /** By the name of each instance that is drained, or is being resumed. */
  readonly drains = new Map<string, CurrentDrain>();
  /** Instances whose agents may disconnect, because their drains have ended. */
  readonly readyToLeave: Set<string> = new Set();
  /** Addresses that a standby is ready to take over without a leader. */
  covered: ReadonlySet<IpAddress> = new Set();
  /** The instances whose takeovers are not adopted yet. */
  takers: ReadonlyMap<IpAddress, { readonly instance: string }> = new Map();
  /** Called when a stored record of an address has changed, with the instances that had or have a part in it. */
  onRecord: ((address: IpAddress, instances: readonly string[]) => void) | undefined;
  /** Called when a gateway was stored or removed. */
  onGateways: (() => void) | undefined;
  readonly #listeners = new Set<ChangeListener>();
  readonly #leadership: Leadership;
  readonly #nodes = new Map<string, FencedNode>();
  readonly #agents = new Map<string, AgentFacts>();
  readonly #gateways = new Map<string, GatewayFacts>();
  /** Nodes that were held back when they last reported. */
  readonly #unexplained = new Set<FencedNode>();
  /** Instances that hand over their shards because of an evacuation. */
  readonly #evacuated = new Set<string>();
  /** See {@link World.awaitingClients}. */
  readonly awaitingClients: Set<string> = new Set();
  readonly #hostDrains = new Map<string, HostDrainOrder>();
  readonly #hosts = new HostIndex();
  readonly #inventory = emptyInventory();
  /** The newest remap of an address describes its relay. While the store is loaded, the address may not be known yet. */
  readonly #remaps = new RemapIndex(endedRemapsMax, ({ policy, address, generation }) => {
    const { addresses, removedGenerations } = this.#inventory;
    const newest = addresses.get(address)?.generation;
    return (
      policy.steer === "source" && (newest === undefined ? !removedGenerations.has(address) : newest === generation)
    );
  });
  readonly #addresses = new AddressIndex();
  /** New remaps whose first record is being written. */
  readonly #unstored = new Set<RemapRecord>();
  readonly #gatewayProjection: GatewayProjection;
  #gatewayContent: Extract<Content, { kind: "gateway" }> | undefined;
  #layouts: LayoutMap = new Map();
  #recentLinks: LinkId[] = [];

  constructor(config: ProjectionConfig, leadership: Leadership) {
    this.config = config;
    this.#leadership = leadership;
    this.#gatewayProjection = new GatewayProjection(config, (address) => this.addressRemaps(address));
  }

  /** Takes up what was stored, in short steps. Call nothing else before it has ended. */
  *load(inventory: Inventory, remaps: readonly RemapState[]): Generator<void, void> {
    for (const state of remaps) {
      this.#remaps.put(state);
      this.#noteLinks(state);
      yield;
    }
    for (const [address, generation] of inventory.removedGenerations)
      this.#inventory.removedGenerations.set(address, generation);
    for (const [address, settings] of inventory.settings) this.#inventory.settings.set(address, settings);
    for (const [address, revision] of inventory.settingsRevisions)
      this.#inventory.settingsRevisions.set(address, revision);
    for (const name of inventory.cordoned) this.#inventory.cordoned.add(name);
    let loaded = 0;
    for (const record of inventory.nodes.values()) {
      this.apply({ kind: "node-set", record });
      if (++loaded % loadedAtOnce === 0) yield;
    }
    for (const record of inventory.addresses.values()) {
      this.apply({ kind: "address-set", record });
      this.#renumber(record.address);
      if (++loaded % loadedAtOnce === 0) yield;
    }
    yield* this.#gatewayProjection.load();
  }

  listen(listener: ChangeListener): Disposable {
    this.#listeners.add(listener);
    return { [Symbol.dispose]: () => void this.#listeners.delete(listener) };
  }

  get inventory(): Inventory {
    return this.#inventory;
  }

  get world(): World {
    return { agents: this.#agents, gateways: this.#gateways, reach: this.reach, awaitingClients: this.awaitingClients };
  }

  get claims(): HostClaims {
    return new HostClaims(this.world, this.config.fabric, this.#hosts, this.edges.foreign);
  }

  get remaps(): ReadonlyMap<string, RemapState> {
    return this.#remaps.all;
  }

  get recentLinks(): readonly LinkId[] {
    return this.#recentLinks;
  }

  get usedLinks(): Holdings["usedLinks"] {
    const planned = new Set([...this.#unstored].flatMap(({ owners }) => owners.map(({ link }) => link)));
    return { has: (link) => planned.has(link) || this.#addresses.usesLink(link) };
  }

  /** Whether the first record of a remap is being written. */
  get hasUnstored(): boolean {
    return this.#unstored.size > 0;
  }

  get nodes(): ReadonlyMap<string, FencedNode> {
    return this.#nodes;
  }

  /** Connected nodes that are held back, because the store can't explain their states. */
  unexplained(): readonly FencedNode[] {
    return [...this.#unexplained].filter(({ unexplained }) => unexplained !== undefined);
  }

  /** An operator accepted the node states of terms up to this one; 0: none. */
  get acceptedTerm(): bigint {
    return this.#leadership.history.accepted;
  }

  /** Undefined unless the leader holds all nodes back after a restore. */
  get rollCall(): Leadership["rollCall"] {
    const { rollCall } = this.#leadership;
    return rollCall?.reason === undefined ? undefined : rollCall;
  }

  get term(): bigint {
    return this.#leadership.term;
  }

  /** Accepts the states that the nodes hold now. Returns the names of the nodes that are no longer held back. */
  acceptAll(): readonly string[] {
    this.#leadership.history.accept(this.#leadership.term);
    return this.reconsider();
  }

  /** Returns the names of the nodes that are no longer held back. */
  reconsider(): readonly string[] {
    const released = this.unexplained().filter((node) => node.reconsider());
    for (const node of released) this.noteFacts(node);
    return released.map(({ name }) => name);
  }

  /** A gateway or an instance of the address is held back. It may have seen a later step of a remap than the store. */
  isInDoubt(address: IpAddress): boolean {
    if (this.rollCall !== undefined) return true;
    if (this.#unexplained.size === 0) return false;
    return [...this.#gateways.keys(), ...this.#addresses.instancesAt(address)].some((name) => {
      const node = this.#nodes.get(name);
      return node?.unexplained !== undefined && node.acceptable;
    });
  }

  /** Addresses that the instance may hold, is to hold, or may own flows of. */
  addressesAt(instance: string): readonly IpAddress[] {
    return this.#addresses.addressesAt(instance).map(({ base }) => base.address);
  }

  /** The reverse of {@link addressesAt}. */
  instancesAt(address: IpAddress): Iterable<string> {
    return this.#addresses.instancesAt(address);
  }

  /** The agents whose hosts have one of this host's addresses in the fabric. */
  agentsSharing(hello: NodeHello | undefined): readonly string[] {
    return addressesOf(hello)
      .filter((address) => this.config.fabric.some((prefix) => prefixContains(prefix, address)))
      .flatMap((address) => this.#hosts.agentsAt(address));
  }

  openRemaps(): readonly RemapState[] {
    return [...this.#remaps.open.values()];
  }

  rememberedOf(address: IpAddress): readonly RemapState[] {
    return this.#remaps.of(address);
  }

  remapByKey(idempotencyKey: string): RemapState | undefined {
    return this.#remaps.byKey(idempotencyKey);
  }

  addressRemaps(address: IpAddress): AddressRemaps | undefined {
    return this.#addresses.get(address);
  }

  /** Mapped addresses that follow `previous` in the order of their texts, at most `max`. */
  addressesAfter(previous: string, max: number): readonly IpAddress[] {
    const { mappings } = this.#gatewayProjection.state();
    const translated = entriesAfter(mappings, previous, mappingKey, max).map(({ address }) => address);
    const foreign = [...this.edges.foreign].filter((address) => address > previous);
    return [...translated, ...foreign].sort(compareText).slice(0, max);
  }

  reservedAt(instance: string): readonly Reservation[] {
    const planned = [...this.#unstored]
      .filter(({ target, edge }) => target === instance && edge?.onHost !== true)
      .map(({ address, targetPrivate }) => ({ address, instance, private: targetPrivate }));
    return [...this.#addresses.reservedAt(instance), ...planned];
  }

  /** Keeps other plans from the private address and the links of a new remap, until disposed. */
  reserve(record: RemapRecord): Disposable {
    this.#unstored.add(record);
    return { [Symbol.dispose]: () => void this.#unstored.delete(record) };
  }

  surveyAt(edge: string | undefined): Survey {
    return this.edges.surveys.get(edge ?? "") ?? surveyOf();
  }

  heldBy(instance: string): readonly IpAddress[] {
    return this.#addresses.heldBy(instance);
  }

  takesOffline(instance: string): RemapState | undefined {
    return this.openRemaps().find(
      ({ record: { source, phase } }) => source === instance && phase.kind === "finalizing" && phase.offline === true,
    );
  }

  /** Open remaps of the addresses in which the instance has or had a part. */
  openRemapsAt(instance: string): readonly RemapState[] {
    const open: RemapState[] = [];
    for (const address of this.#addresses.movingAt(instance))
      for (const state of this.rememberedOf(address)) if (!hasEnded(state.record)) open.push(state);
    return open;
  }

  /** The number of the addresses of {@link openRemapsAt}, and of the new remaps to the instance that are being stored. */
  countMovingAt(instance: string): number {
    let count = this.#addresses.movingAt(instance).size;
    for (const { id, target } of this.#unstored) if (target === instance && !this.#remaps.all.has(id)) count++;
    return count;
  }

  /** Layouts of the addresses that have or had more than one bucket. */
  get layouts(): LayoutMap {
    return this.#layouts;
  }

  /** Sets the layouts of the newest epoch. Returns the agents whose desired states change. */
  applyLayouts(layouts: LayoutMap): readonly string[] {
    const changed = [...changedLayouts(this.#layouts, layouts)];
    this.#layouts = layouts;
    return changed.flatMap((address) => {
      this.#refresh(address);
      const addressRemaps = this.addressRemaps(address);
      return addressRemaps === undefined ? [] : instancesOf(addressRemaps);
    });
  }

  view(state: RemapState): View {
    const remaps = this.addressRemaps(state.record.address);
    if (remaps === undefined) throw new Error(`the address of remap ${state.record.id} is not mapped`);
    const companions = state.record.companions?.flatMap((id) => this.#remaps.all.get(id) ?? []);
    const checks = ownChecks(this.#inventory, state.record.address, state.record.policy.ports);
    return {
      world: this.world,
      remaps,
      later: laterOf(remaps, state),
      ownChecks: checks,
      ...(companions && { companions }),
    };
  }

  apply(entry: InventoryEntry): void {
    const { nodes } = this.#inventory;
    applyEntry(
      this.#inventory,
      entry.kind === "address-set" ? { ...entry, record: renumberedAddress(entry.record, nodes) } : entry,
    );
    switch (entry.kind) {
      case "address-set":
        this.edges.set(entry.record.address, entry.record.edge);
        this.#refreshRecords(entry.record.address);
        return;
      case "address-removed":
        this.edges.set(entry.address, undefined);
        this.#refreshRecords(entry.address);
        return;
      case "node-set":
        this.#addNode(entry.record.name, entry.record.kind);
        for (const listener of this.#listeners) listener.node(entry.record.name);
        if (entry.record.kind === "gateway") this.onGateways?.();
        return;
      case "node-removed":
        this.#nodes.delete(entry.name);
        this.#hosts.set(entry.name, undefined);
        this.#agents.delete(entry.name);
        this.floating.set(entry.name, undefined);
        if (this.#gateways.delete(entry.name)) this.onGateways?.();
        return;
      case "address-settings":
        for (const listener of this.#listeners) listener.address(entry.address);
        this.onRecord?.(entry.address, [...this.instancesAt(entry.address)]);
        return;
      case "cordon":
        for (const listener of this.#listeners) listener.node(entry.name);
        return;
      default:
        entry satisfies never;
    }
  }

  /** Call it when an instance's record has changed. Returns the agents whose desired states may change. */
  renumber(instance: string): readonly string[] {
    const changed = this.addressesAt(instance).filter((address) => this.#renumber(address));
    return changed.flatMap((address) => [...this.instancesAt(address)]);
  }

  /** Returns whether a record of the address had a private address that its instance has replaced. */
  #renumber(address: IpAddress): boolean {
    const { addresses, nodes } = this.#inventory;
    const base = addresses.get(address);
    if (base?.edge?.onHost !== true) return false;
    const outdated = this.rememberedOf(address).filter((state) => this.#renumbered(state) !== state);
    for (const state of outdated) this.putRemap(state);
    const record = renumberedAddress(base, nodes);
    if (record !== base) this.apply({ kind: "address-set", record });
    return record !== base || outdated.length > 0;
  }

  /** A remap that is only history keeps its addresses. */
  #renumbered(state: RemapState): RemapState {
    const { addresses, nodes } = this.#inventory;
    const { address, generation } = state.record;
    if (hasEnded(state.record) && generation < (addresses.get(address)?.generation ?? 0n)) return state;
    const record = renumberedRemap(state.record, nodes);
    return record === state.record ? state : { ...state, record };
  }

  putRemap(given: RemapState): void {
    // An instance may have got its new address while the record was being stored.
    const state = this.#renumbered(given);
    const { id, step, address } = state.record;
    const known = this.#remaps.all.get(id);
    if (known === undefined) this.#noteLinks(state);
    for (const forgotten of this.#remaps.put(state)) this.#refresh(forgotten);
    if (known?.record.step === step) this.#refresh(address);
    else this.#refreshRecords(address);
    for (const listener of this.#listeners) listener.remap(id);
  }

  /** For a state with the same record as the present one, and with the same orders for all nodes. */
  putProgress(state: RemapState): void {
    this.#remaps.put(state);
    const addressRemaps = this.#addressRemapsOf(state.record.address);
    if (addressRemaps !== undefined) this.#addresses.replace(addressRemaps);
    for (const listener of this.#listeners) listener.remap(state.record.id);
  }

  /** Returns the node, and adds it if it is new. */
  node(name: string, kind: NodeKind): FencedNode {
    return this.#nodes.get(name) ?? this.#addNode(name, kind);
  }

  /** Adds the gateways that the node knows of and the store has lost, so that remaps wait for them. Returns their names. */
  addLostGateways(hello: NodeHello): readonly string[] {
    const names = this.#leadership.receipts?.lostGateways(hello) ?? [];
    for (const name of names) this.#addNode(name, "gateway");
    return names;
  }

  /** Updates {@link world} with what a node has reported. */
  noteFacts(node: FencedNode): void {
    if (this.#nodes.get(node.name) !== node) return;
    if (node.unexplained === undefined) this.#unexplained.delete(node);
    else this.#unexplained.add(node);
    this.#hosts.set(node.name, node.kind === "agent" ? node.hello : undefined);
    if (node.kind === "agent") this.#agents.set(node.name, node.facts() as AgentFacts);
    else this.#gateways.set(node.name, node.facts() as GatewayFacts);
    this.floating.set(node.name, this.#agents.get(node.name));
  }

  /** Updates the desired states of these agents first, then those of all gateways if `gateways` is true. */
  project(agents: Iterable<string>, gateways: boolean): void {
    for (const name of new Set(agents)) this.projectNode(name);
    if (gateways) for (const name of this.#gateways.keys()) this.projectNode(name);
  }

  drainView(name: string): DrainView {
    const drain = this.drains.get(name);
    const agent = this.world.agents.get(name);
    const drainStatus = agent?.connected === true ? agent.status.drainStatus : undefined;
    return {
      ...(drain && drainViewOf(drain, this.inventory.cordoned.has(name), this)),
      ...(drainStatus && { drainStatus }),
    };
  }

  setHostDrain(name: string, order: HostDrainOrder | undefined): void {
    const before = this.#hostDrains.get(name);
    if (before?.id === order?.id && before?.isHookDue === order?.isHookDue) return;
    if (order === undefined) this.#hostDrains.delete(name);
    else this.#hostDrains.set(name, order);
    if (this.#nodes.get(name)?.connected === true) this.projectNode(name);
  }

  setEvacuated(name: string, isEvacuated: boolean): void {
    if (this.#evacuated.has(name) === isEvacuated) return;
    if (isEvacuated) this.#evacuated.add(name);
    else this.#evacuated.delete(name);
    if (this.#nodes.get(name)?.connected === true) this.projectNode(name);
  }

  projectNode(name: string): void {
    const node = this.#nodes.get(name);
    if (node === undefined) return;
    if (node.kind === "gateway") this.#want(node, this.#wantedOfGateways());
    else {
      const addresses = this.#addresses.addressesAt(name);
      if (addresses.some((addressRemaps) => isHeldBack(name, addressRemaps))) return;
      const state = withCurrentLinks(name, projectAgent(name, addresses, this.config), this.world);
      const offered = this.edges.mayTranslate ? node.hello?.privateAddresses : undefined;
      const hostDrain = this.#hostDrains.get(name);
      const wanted = {
        ...state,
        ...(this.#evacuated.has(name) && { vacate: true as const }),
        ...(hostDrain && { hostDrain }),
      };
      this.#want(node, { kind: "agent", state: withSpares(wanted, offered) });
    }
  }

  /** Updates the desired states at both ends of an agent's channels, which depend on its devices. */
  projectChannelsOf(name: string): void {
    const ends = this.#addresses
      .addressesAt(name)
      .filter(({ flipped, pending }) => flipped.length > 0 || pending !== undefined)
      .flatMap(instancesOf);
    for (const end of new Set(ends)) if (this.#nodes.get(end)?.connected === true) this.projectNode(end);
  }

  #want(node: FencedNode, content: Content): void {
    if (node.want(content)) this.noteFacts(node);
  }

  #wantedOfGateways(): Content {
    const state = this.#gatewayProjection.state();
    if (this.#gatewayContent?.state !== state) this.#gatewayContent = { kind: "gateway", state };
    return this.#gatewayContent;
  }

  #refreshRecords(address: IpAddress): void {
    const before = this.#addresses.instancesAt(address);
    this.#refresh(address);
    this.onRecord?.(address, [...before, ...this.#addresses.instancesAt(address)]);
  }

  /** Computes again what depends on the address's record, its remaps or its layout. */
  #refresh(address: IpAddress): void {
    for (const listener of this.#listeners) listener.address(address);
    const addressRemaps = this.#addressRemapsOf(address);
    if (addressRemaps === undefined) this.#addresses.delete(address);
    else this.#addresses.set(addressRemaps, this.rememberedOf(address));
    this.#gatewayProjection.touch(address);
    for (const listener of this.#listeners) listener.address(address);
  }

  #addressRemapsOf(address: IpAddress): AddressRemaps | undefined {
    const base = this.#inventory.addresses.get(address);
    const layout = this.#layouts.get(address);
    const addressRemaps = base && addressRemapsOf(base, this.rememberedOf(address));
    return addressRemaps && layout ? { ...addressRemaps, layout } : addressRemaps;
  }

  #noteLinks({ record: { owners } }: RemapState): void {
    const links = owners.map(({ link }) => link);
    const others = this.#recentLinks.filter((link) => !links.includes(link));
    this.#recentLinks = [...others, ...links].slice(-recentLinksMax);
  }

  #addNode(name: string, kind: NodeKind): FencedNode {
    const known = this.#nodes.get(name);
    if (known?.kind === kind) return known;
    const node = new FencedNode(name, kind, this.#leadership);
    this.#nodes.set(name, node);
    this.noteFacts(node);
    return node;
  }
}
