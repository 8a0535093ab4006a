/** The leader's handlers for requests about addresses, instances and gateways. */

import { type Explanation, troubleLists, withCause } from "../../core/api/cause.ts";
import type { AddressQuery, AddressRequest, AddressUpdate, Page, PageQuery } from "../../core/api/requests.ts";
import { accept, type Result, refuse, reject } from "../../core/api/result.ts";
import type { AddressView, GatewayView, HeldBack, InstanceView } from "../../core/api/views.ts";
import { standbyRefusals, standbyWarnings } from "../../core/failover/guarded.ts";
import { type IpAddress, sortedIpAddresses } from "../../core/flow/address.ts";
import { type NodeRecord, unknownInstance } from "../../core/inventory/inventory.ts";
import { planSettings } from "../../core/inventory/settings.ts";
import { withoutStandby } from "../../core/inventory/standbys.ts";
import { networksOf } from "../../core/node/devices.ts";
import { holderOf, placementOf } from "../../core/remap/address-remaps.ts";
import { clientTroubles } from "../../core/remap/holder-clients.ts";
import { hasEnded, isPending } from "../../core/remap/phase.ts";
import { strandedTexts } from "../../core/remap/renumbering.ts";
import { addressViewOf } from "../../core/remap/view.ts";
import { withChosenStandbys } from "../failovers/standby-lists.ts";
import { standbysOf } from "../failovers/watched-nodes.ts";
import type { FencedNode } from "../nodes/fenced-node.ts";
import type { Reconciler } from "../reconciler.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import type { HostClaims } from "../state/host-claims.ts";
import { type AdditionParts, AddressAdditions } from "./address-additions.ts";
import type { SerialQueue } from "./serial-queue.ts";

const allItems: PageQuery = { pageSize: 0, pageToken: "" };
/** Number of addresses of an instance that its troubles name as mapped to a former private address. */
const strandedMax = 10;

export class InventoryRequests {
  readonly #cluster: ClusterState;
  readonly #reconciler: Reconciler;
  readonly #turns: SerialQueue;
  readonly #additions: AddressAdditions;

  constructor(parts: AdditionParts) {
    const { cluster, reconciler, turns } = parts;
    this.#additions = new AddressAdditions(parts);
    this.#cluster = cluster;
    this.#reconciler = reconciler;
    this.#turns = turns;
  }

  /** In the order of their numbers. Pages are in the order of the addresses' texts, which costs no sorting. */
  addresses({ instance, pageSize, pageToken }: AddressQuery = { instance: "", ...allItems }): Page<AddressView> {
    const views = (addresses: readonly IpAddress[]) => addresses.flatMap((address) => this.address(address) ?? []);
    if (instance !== "") return { items: views(sortedIpAddresses(this.#cluster.heldBy(instance))), nextPageToken: "" };
    if (pageSize === 0) {
      const all = sortedIpAddresses(this.#cluster.inventory.addresses.keys());
      return { items: views(all), nextPageToken: "" };
    }
    const page = this.#cluster.addressesAfter(pageToken, pageSize);
    return { items: views(page), nextPageToken: page.length < pageSize ? "" : (page.at(-1) ?? "") };
  }

  addAddress(request: AddressRequest, by: string): Promise<Result<AddressView>> {
    return this.#additions.add(request, by);
  }

  updateAddress(address: IpAddress, update: AddressUpdate, by: string): Promise<Result<AddressView>> {
    return this.#turns.take(async () => {
      const { inventory, floating, world } = this.#cluster;
      const planned = planSettings(inventory, address, update);
      const view = this.address(address);
      if (!planned.ok)
        return reject((view ? undefined : floating.refusal(address, "UNKNOWN_ADDRESS")) ?? planned.error);
      const settings = withChosenStandbys(address, planned.value, this.#cluster);
      const isWatchChanged = update.standbys || update.standbyPrefix || update.checks;
      const after = view && { ...view, standbys: [], checks: [], ...settings };
      const [refusal] = after && isWatchChanged ? standbyRefusals(after, world) : [];
      if (refusal !== undefined) return reject(refusal);
      const changed = await this.#storeSettings(address, settings, by);
      if (!changed.ok) return changed;
      const updated = this.address(address) as AddressView;
      const remaps = this.#cluster.addressRemaps(address);
      const standbys = remaps ? standbysOf(placementOf(remaps), updated.standbys ?? [], this.#cluster) : [];
      const warnings = remaps ? standbyWarnings(updated, remaps, standbys, world) : [];
      return accept({ ...updated, ...(warnings.length > 0 && { warnings }) });
    });
  }

  cordonInstance(name: string, cordoned: boolean, by: string): Promise<Result<InstanceView>> {
    return this.#turns.take(async () => {
      const { inventory } = this.#cluster;
      const record = inventory.nodes.get(name);
      if (record?.kind !== "agent") return reject(unknownInstance(inventory, name));
      if (inventory.cordoned.has(name) !== cordoned) {
        const audit = { action: cordoned ? "instance-cordon" : "instance-uncordon", entry: { by, node: name } };
        const changed = await this.#reconciler.change({ kind: "cordon", name, cordoned }, audit);
        if (!changed.ok) return changed;
      }
      return accept(this.#instanceView(record, this.#cluster.claims));
    });
  }

  removeAddress(address: IpAddress, by: string): Promise<Result<void>> {
    return this.#turns.take(async () => {
      const addressRemaps = this.#cluster.addressRemaps(address);
      if (addressRemaps === undefined) {
        const message = `${address} is not mapped: run "baton addresses list" to see all addresses`;
        return reject(
          this.#cluster.floating.refusal(address, "UNKNOWN_ADDRESS") ?? { code: "UNKNOWN_ADDRESS", message },
        );
      }
      const open = this.#cluster.rememberedOf(address).find(({ record }) => !hasEnded(record));
      if (open !== undefined)
        return refuse(
          "ADDRESS_BUSY",
          `remap ${open.record.id} of ${address} is ${open.record.phase.kind}: end it first`,
        );
      const generations = this.#cluster.rememberedOf(address).map(({ record }) => record.generation);
      const generation = generations.reduce((a, b) => (a > b ? a : b), holderOf(addressRemaps).generation);
      if (this.#cluster.inventory.settings.has(address)) {
        const cleared = await this.#reconciler.change({ kind: "address-settings", address, settings: {} });
        if (!cleared.ok) return cleared;
      }
      const audit = { action: "address-remove", entry: { by, address } };
      const changed = await this.#reconciler.change({ kind: "address-removed", address, generation }, audit);
      return changed.ok ? accept(undefined) : changed;
    });
  }

  /** By name. */
  instances({ pageSize, pageToken }: PageQuery = allItems): Page<InstanceView> {
    const rest = this.#nodesOf("agent").filter(({ name }) => name > pageToken);
    const page = pageSize === 0 ? rest : rest.slice(0, pageSize);
    const nextPageToken = page.length < rest.length ? (page.at(-1)?.name ?? "") : "";
    const { claims } = this.#cluster;
    return { items: page.map((record) => this.#instanceView(record, claims)), nextPageToken };
  }

  /** Undefined if there is no such instance. */
  instance(name: string): InstanceView | undefined {
    const record = this.#cluster.inventory.nodes.get(name);
    return record?.kind === "agent" ? this.#instanceView(record, this.#cluster.claims) : undefined;
  }

  gateways(): readonly GatewayView[] {
    return this.#nodesOf("gateway").map(({ name, version }) => {
      const node = this.#cluster.nodes.get(name);
      const faults = node?.connected === true ? node.facts().faults : [];
      return {
        name,
        connected: node?.connected === true,
        ...(node?.lastSeenMs !== undefined && { lastSeenMs: node.lastSeenMs }),
        version,
        current: node?.connected === true && node.current,
        ...heldBackOf(node),
        ...troubleLists([
          ...this.#nameTroubles(name),
          ...faults.map(({ message }): Explanation => ({ cause: "node-fault", text: message })),
        ]),
      };
    });
  }

  removeInstance(name: string, by: string): Promise<Result<void>> {
    return this.#turns.take(async () => {
      if (this.#cluster.inventory.nodes.get(name)?.kind !== "agent")
        return refuse("UNKNOWN_INSTANCE", `there is no instance ${name}`);
      const held = sortedIpAddresses(this.#cluster.heldBy(name));
      if (held.length > 0) return refuse("ADDRESS_BUSY", `${held.join(", ")} is mapped to ${name}: remap it first`);
      // Only a remap before its flip is in the way. A target past its flip holds the address, which is refused above,
      // or has lost it to a later remap, which must not wait for a dead instance.
      const target = this.#cluster.openRemaps().find(({ record }) => record.target === name && isPending(record));
      if (target !== undefined)
        return refuse("ADDRESS_BUSY", `${name} is the target of remap ${target.record.id}: abort it first`);
      if (this.#cluster.nodes.get(name)?.connected === true)
        return refuse("WRONG_PHASE", `the agent of ${name} is connected: stop it first, or it registers again at once`);
      const withdrawn = await this.#withdrawStandby(name, by);
      if (!withdrawn.ok) return withdrawn;
      if (this.#cluster.inventory.cordoned.has(name)) {
        const cleared = await this.#reconciler.change({ kind: "cordon", name, cordoned: false });
        if (!cleared.ok) return cleared;
      }
      return await this.#removeNode(name, "instance-remove", by);
    });
  }

  removeGateway(name: string, by: string): Promise<Result<void>> {
    return this.#turns.take(async () => {
      const gateway = this.gateways().find((candidate) => candidate.name === name);
      if (gateway === undefined) return refuse("UNKNOWN_GATEWAY", `there is no gateway ${name}`);
      if (gateway.connected)
        return refuse("WRONG_PHASE", `gateway ${name} is connected: stop it first, or it registers again at once`);
      return await this.#removeNode(name, "gateway-remove", by);
    });
  }

  /** Accepts the states of held-back nodes, so that the leader may replace them by what follows from the inventory. */
  beginAnew(by: string): Promise<Result<readonly string[]>> {
    return this.#turns.take(async () => {
      if (this.#cluster.rollCall !== undefined) {
        // This alone accepts no loss, so the leader still adopts the receipts of a member that comes later.
        const ended = await this.#reconciler.endRollCall({ action: "roll-call-ended", entry: { by } });
        if (!ended.ok || this.#cluster.unexplained().every(({ awaitsReceipts }) => awaitsReceipts)) return ended;
      }
      const [first] = this.#cluster.unexplained();
      if (first === undefined)
        return refuse("WRONG_PHASE", "no connected node is held back, so there is nothing to accept");
      if (this.#cluster.unexplained().every(({ acceptable }) => !acceptable))
        return refuse(
          "NODE_HELD_BACK",
          `the state of ${first.name} can't be accepted: ${first.unexplained}`,
          first.heldBackCause,
        );
      const nodes = this.#cluster.unexplained().filter(({ acceptable }) => acceptable);
      const entry = { by, nodes: nodes.length, first: nodes[0]?.name ?? "" };
      return await this.#reconciler.beginAnew({ action: "begin-anew", entry });
    });
  }

  #storeSettings(address: IpAddress, settings: AddressUpdate, by: string): Promise<Result<unknown>> {
    const { group = null, standbys, standbyPrefix, checks, onFailover } = settings;
    const entry = { by, address, group, standbys: standbys?.join() ?? null, checks: checks?.join(" ") ?? null };
    const optional = { ...(standbyPrefix && { standbyPrefix }), ...(onFailover && { onFailover }) };
    const audit = { action: "address-update", entry: { ...entry, ...optional } };
    return this.#reconciler.change({ kind: "address-settings", address, settings }, audit);
  }

  async #withdrawStandby(name: string, by: string): Promise<Result<void>> {
    const { inventory } = this.#cluster;
    for (const [address, settings] of [...inventory.settings]) {
      if (!settings.standbys?.includes(name)) continue;
      const standbys = withoutStandby(settings.standbys, name, this.address(address)?.instance, inventory);
      if (standbys.includes(name)) continue;
      const changed = await this.#storeSettings(address, { ...settings, standbys }, by);
      if (!changed.ok) return changed;
    }
    return accept(undefined);
  }

  async #removeNode(name: string, action: string, by: string): Promise<Result<void>> {
    const changed = await this.#reconciler.change(
      { kind: "node-removed", name },
      { action, entry: { by, node: name } },
    );
    return changed.ok ? accept(undefined) : changed;
  }

  #nodesOf(kind: "agent" | "gateway") {
    const nodes = [...this.#cluster.inventory.nodes.values()].filter((node) => node.kind === kind);
    return nodes.sort((left, right) => (left.name < right.name ? -1 : 1));
  }

  #instanceView({ name, privateAddresses, version }: NodeRecord, claims: HostClaims): InstanceView {
    const node = this.#cluster.nodes.get(name);
    const addresses = sortedIpAddresses(this.#cluster.heldBy(name));
    const status = this.#cluster.world.agents.get(name)?.status;
    const coveredAddresses = addresses.filter((address) => this.#cluster.covered.has(address));
    const ofEdges = addresses.flatMap((address) => this.#cluster.edges.troubleOf(address) ?? []);
    const networks = networksOf(node?.hello?.devices ?? []);
    return {
      name,
      privateAddresses,
      ...(networks.length > 0 && { networks }),
      addresses,
      connected: node?.connected === true,
      ...(node?.lastSeenMs !== undefined && { lastSeenMs: node.lastSeenMs }),
      version,
      ...heldBackOf(node),
      ...troubleLists([
        ...withCause("clients-unserved", this.#clientTroubles(name)),
        ...this.#nameTroubles(name),
        ...withCause("private-address", this.#stranded(name, addresses)),
        ...claims.troubles(name),
        ...withCause("floating", this.#mappedFloating(name)),
        ...withCause("edge", ofEdges),
        ...(this.#cluster.failoverTroubles.get(name) ?? []),
      ]),
      ...(this.#cluster.inventory.cordoned.has(name) && { cordoned: true }),
      ...this.#cluster.drainView(name),
      ...(node?.connected !== true && this.#cluster.readyToLeave.has(name) && { leftInOrder: true }),
      flowsUnknown: node?.connected !== true || status?.flowsUnpublished === true,
      ...(status?.tracking?.bySnapshot && { flowsOnDemand: true }),
      ...(coveredAddresses.length > 0 && { coveredAddresses }),
    };
  }

  #nameTroubles(name: string): readonly Explanation[] {
    const text = this.#cluster.nameTroubles.get(name);
    return text === undefined ? [] : [{ cause: "name-in-use", text }];
  }

  #stranded(instance: string, held: readonly IpAddress[]): readonly string[] {
    const hello = this.#cluster.nodes.get(instance)?.hello;
    const texts = held.flatMap((address) => {
      const remaps = this.#cluster.addressRemaps(address);
      return remaps === undefined || hello === undefined ? [] : strandedTexts(hello, remaps);
    });
    return texts.slice(0, strandedMax);
  }

  #clientTroubles(instance: string): readonly string[] {
    const { world } = this.#cluster;
    return (world.agents.get(instance)?.status.clients ?? []).flatMap(({ address }) => {
      const remaps = this.#cluster.addressRemaps(address);
      return remaps === undefined ? [] : clientTroubles(instance, remaps, world);
    });
  }

  /** `baton floating add` asks no coordinator, so it can't refuse an address that is mapped. */
  #mappedFloating(instance: string): readonly string[] {
    const { floating, inventory } = this.#cluster;
    return floating
      .addressesOf(instance)
      .filter((address) => inventory.addresses.has(address))
      .map((address) => `its floating address ${address} is also mapped: run baton floating rm or baton addresses rm`);
  }

  /** Undefined if the address is not mapped. */
  address(address: IpAddress): AddressView | undefined {
    const addressRemaps = this.#cluster.addressRemaps(address);
    if (addressRemaps === undefined) return undefined;
    const open = this.#cluster.rememberedOf(address).filter(({ record }) => !hasEnded(record));
    const newest = open.sort((a, b) => Number(b.record.generation - a.record.generation))[0];
    const settings = this.#cluster.inventory.settings.get(address);
    const takenBy = this.#cluster.takers.get(address)?.instance;
    return {
      ...addressViewOf(addressRemaps),
      ...settings,
      ...(takenBy && { takenBy }),
      ...(newest && { remap: newest.record.id }),
    };
  }
}

function heldBackOf(node: FencedNode | undefined): HeldBack {
  return node?.unexplained === undefined ? {} : { heldBack: node.unexplained, heldBackCause: node.heldBackCause };
}
