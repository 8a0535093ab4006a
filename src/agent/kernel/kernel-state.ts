/**
 * Applies a desired state to this host's kernel, and removes it again.
 *
 * The order is make before break: first the devices, routes, sets and chains that packets need, then the rules that
 * use them, in one transaction with the fence, and last the removal of what only the old rules needed. Every step can
 * be repeated, and the next apply completes an interrupted one.
 */

import { isDeepStrictEqual } from "node:util";
import type { BatonError } from "../../core/api/error.ts";
import type { ChannelKind } from "../../core/api/policy.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { ClientWatch } from "../../core/node/clients.ts";
import type { Fence } from "../../core/node/fence.ts";
import { type AgentState, hostAddressOf, isAtRest, type Link, type LinkId, localEndOf } from "../../core/node/state.ts";
import { CheckRoutes } from "../../host/checks/check-routes.ts";
import { removeLeftKeepAlives } from "../../host/connections/keep-alives.ts";
import { type AgentHost, absentDevice, type HostedPort } from "../../host/dataplane/agent/agent-host.ts";
import { agentTable } from "../../host/dataplane/agent/agent-ruleset.ts";
import { filteredTunnels } from "../../host/dataplane/agent/channel-filter.ts";
import { fastTableName } from "../../host/dataplane/agent/fast-path.ts";
import { groupingOf, noGrouping } from "../../host/dataplane/agent/groups.ts";
import type { Routing } from "../../host/dataplane/agent/routing.ts";
import { type Grouping, RuleScope } from "../../host/dataplane/agent/rule-scope.ts";
import { firewallText } from "../../host/dataplane/diagnosis/host-conflicts.ts";
import { gateTableName, removeGate } from "../../host/dataplane/nft/boot-gate.ts";
import { removeFence, renderFence } from "../../host/dataplane/nft/fence-table.ts";
import { agentGuard } from "../../host/dataplane/nft/guard-table.ts";
import type { MarkLayout } from "../../host/dataplane/nft/mark.ts";
import { isChannelDevice, setName, tableName } from "../../host/dataplane/nft/names.ts";
import { type Pool, Pools } from "../../host/dataplane/nft/pools.ts";
import {
  noObjects,
  removeTable,
  type TableObjects,
  type TableUpdate,
  updateOf,
} from "../../host/dataplane/nft/table-update.ts";
import { openConntrack } from "../../host/kernel/conntrack/conntrack.ts";
import type { NetworkDevice } from "../../host/kernel/devices/device.ts";
import { keepTunnelFilter } from "../../host/kernel/devices/tunnel-filter.ts";
import { Wireguard, type WireguardKeys } from "../../host/kernel/devices/wireguard.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { ElementWatch } from "../../host/kernel/nftables/element-watch.ts";
import { isSavedCopy, readFence, standsUnder } from "../../host/kernel/nftables/fence-table.ts";
import { Guard } from "../../host/kernel/nftables/guard.ts";
import { type Counter, listObjects } from "../../host/kernel/nftables/nft-objects.ts";
import { Nftables, type NftablesOutcome } from "../../host/kernel/nftables/nftables.ts";
import { RulesetMemo } from "../../host/kernel/nftables/ruleset-memo.ts";
import { TableWatch } from "../../host/kernel/nftables/table-watch.ts";
import { openRouteSocket } from "../../host/kernel/routing/rtnetlink.ts";
import { separateLocalTable } from "../../host/kernel/routing/rule.ts";
import { SavedSysctls } from "../../host/kernel/sysctl.ts";
import { filteringBridges } from "./bridges.ts";
import { CopyTables, copyTableNames } from "./copy-tables.ts";
import { EarlierSets } from "./earlier-sets.ts";
import { canForwardAtIngress, FastPathKernel } from "./fast-path-kernel.ts";
import { HostNetwork, hasRecreatedDevice, type NetworkListing } from "./host-network.ts";
import { HostTracking, type TrackingOptions } from "./host-tracking.ts";
import { markOpening } from "./opening-marks.ts";
import { PassingFacts } from "./passing-facts.ts";
import { PeerNeighbours } from "./peer-neighbours.ts";
import { PooledSets, readPools } from "./pooled-sets.ts";
import { Reentries } from "./reentries.ts";
import { supportedTunnels } from "./routing-kernel.ts";
import { type CheckDepth, RoutingState } from "./routing-state.ts";

const tableNames = [tableName, fastTableName, ...copyTableNames];
const removeTables = `${tableNames.map(removeTable).join("")}${removeFence}`;
const withoutCopies =
  "this host can't pass new or masqueraded connections to another instance: it needs the kernel modules nft_dup_ipv4 and nft_dup_ipv6";

export interface KernelStateOptions extends TrackingOptions {
  readonly marks: MarkLayout;
  readonly hostedPorts: readonly HostedPort[];
  /** Addresses of coordinators, trackers and NATS servers, asked whenever rules are written. */
  readonly controlPeers?: () => readonly IpAddress[];
  /** Forward packets of followed connections from the ingress hook where that is possible. */
  readonly fastPath: boolean;
  readonly verdictMaps?: boolean;
  readonly sysctlFile: string;
  readonly wireguardKeys: WireguardKeys;
  onSysctlsLost(message: string): void;
  /** Called if the kernel refuses the guard table. */
  onUnguarded(message: string): void;
  /** Called if the kernel lacks another feature without which old connections still work. */
  onLimited(message: string): void;
}

/** What other programs have removed from the kernel or changed there. */
export interface KernelDamage {
  /**
   * `doubtful`: another program has changed some table while baton's could not be compared. `damaged`: rules are missing or
   * different. `lost`: sets with their elements are missing, too.
   */
  readonly rules: "complete" | "doubtful" | "damaged" | "lost";
  /** Missing parts of the routing, and sysctls with other values: "device baton7". */
  readonly routing: readonly string[];
}

export class KernelState implements Disposable {
  readonly tracking: HostTracking;
  readonly checkRoutes: CheckRoutes;
  readonly sets: PooledSets;
  readonly #options: KernelStateOptions;
  readonly #resources = new DisposableStack();
  readonly #nftables: Nftables;
  readonly #routes: NetlinkSocket;
  readonly #netfilter: NetlinkSocket;
  readonly #guard: Guard;
  readonly #hadRules = new RulesetMemo<boolean>();
  readonly #tableWatch: TableWatch;
  readonly #elementWatch: ElementWatch;
  readonly #network: HostNetwork;
  readonly #neighbours: PeerNeighbours;
  /** The host's network as it was when the rules were last compared with it. */
  #followed: NetworkListing | undefined;
  readonly #routing: RoutingState;
  readonly #passing: PassingFacts;
  readonly #fastPath: FastPathKernel;
  readonly #copies = new CopyTables();
  readonly #reentries: Reentries;
  #objects: TableObjects;
  #grouping: Grouping = noGrouping;
  /** What the rules written last were rendered from. */
  #scope: RuleScope | undefined;
  /** The state applied last, for which the kernel is checked. */
  #state: AgentState | undefined;
  #lastingWatches: readonly ClientWatch[] = [];
  #gated: boolean;
  /** The tables come from a saved firewall. They count as missing, and the next write replaces them. */
  #isCopy = false;
  #restorations = 0;
  /** A write has created sets anew that another program had removed with their elements. */
  #emptied = false;
  /** Fence of the rules written last. */
  #written: Fence | undefined;
  /** Names of names.ts whose elements existed before this process started and still exist. */
  #inherited: ReadonlySet<string>;

  constructor(options: KernelStateOptions) {
    this.#options = options;
    this.#nftables = this.#resources.use(new Nftables());
    this.#routes = this.#resources.use(openRouteSocket());
    const sockets = { routes: this.#routes, wireguard: this.#resources.use(new Wireguard(options.wireguardKeys)) };
    this.#netfilter = this.#resources.use(openConntrack());
    this.tracking = new HostTracking(options, this.#netfilter);
    const sysctls = new SavedSysctls(options.sysctlFile, options.onSysctlsLost);
    this.#guard = this.#resources.use(new Guard());
    this.#elementWatch = new ElementWatch(this.#netfilter, () => [
      [tableName, this.#objects],
      [fastTableName, this.#fastPath.objects],
      ...this.#copies.objects,
    ]);
    const doubtElements = (): boolean => {
      this.#elementWatch.doubt();
      return true;
    };
    this.#tableWatch = this.#resources.use(new TableWatch(this.#nftables, tableNames, doubtElements));
    this.#network = this.#resources.use(new HostNetwork(this.#routes));
    this.#passing = this.#resources.use(new PassingFacts(this.#routes, this.#network));
    this.checkRoutes = this.#resources.use(new CheckRoutes(this.#routes, () => this.restoreRouting()));
    const tracking = (state: AgentState | undefined) => [
      ...this.tracking.plan(state).sysctls,
      ...this.checkRoutes.sysctls,
    ];
    const balances = (): boolean => this.#passing.translates;
    this.#reentries = new Reentries(this.#routes, options.marks, options.onLimited);
    this.#neighbours = new PeerNeighbours(this.#routes);
    const silentPeers = (): ReadonlySet<IpAddress> => this.#neighbours.silent;
    this.#routing = this.#resources.use(
      new RoutingState({
        marks: options.marks,
        sockets,
        network: this.#network,
        sysctls,
        balances,
        silentPeers,
        tracking,
      }),
    );
    this.#objects = this.#listObjects(tableName) ?? noObjects;
    const canForward = options.fastPath && this.#tableWatch.during(() => canForwardAtIngress(this.#nftables));
    const fastPath = !options.fastPath ? "off" : canForward ? "on" : "unsupported";
    this.#fastPath = this.#resources.use(new FastPathKernel(fastPath, this.#routes, this.#listObjects(fastTableName)));
    this.#copies.reread((table) => this.#listObjects(table));
    this.#isCopy = isSavedCopy(this.#netfilter);
    const sets = this.#isCopy ? [] : this.#objects.sets;
    const pools = readPools(this.#netfilter, sets);
    const followed = pools.flatMap(({ kind, members }) => (kind === "follow" ? [...members.values()] : []));
    this.#inherited = new Set([...sets, ...followed.map((link) => setName.ofLink("follow", link))]);
    // No new group gets the chains of an old one, because a packet that is under way would meet their old rules.
    const earlier = { number: highestNumber(this.#objects.chains, /_g(\d+)/), traits: "", members: [] };
    this.#grouping = { ...noGrouping, groups: [earlier], pools: this.#besideKernelSets(pools) };
    this.sets = this.#resources.use(
      new PooledSets({
        netfilter: this.#netfilter,
        pools: () => this.#grouping.pools,
        ownedLinks: () => this.#scope?.ownedLinks ?? [],
        fastSets: () => this.#fastPath.objects.sets,
        run: (commands) => this.run(commands),
      }),
    );
    this.#gated = this.#nftables.hasTable(gateTableName);
    this.#written = this.fence;
  }

  get marks(): MarkLayout {
    return this.#options.marks;
  }

  /** How often rules were restored. Sets may have lost their elements each time. */
  get restorations(): number {
    return this.#restorations;
  }

  get isAtRest(): boolean {
    return this.#state === undefined || isAtRest(this.#state);
  }

  /** Public, base64. */
  get wireguardKey(): string {
    return Buffer.from(this.#options.wireguardKeys.public).toString("base64");
  }

  /** Whether an earlier run of the agent wrote entries of the link's set of followed flows. */
  hasInherited(link: LinkId): boolean {
    return this.#inherited.has(setName.ofLink("follow", link));
  }

  /** The fence in the kernel; undefined if baton's tables are missing. */
  get fence(): Fence | undefined {
    return this.#isCopy ? undefined : readFence(this.#nftables);
  }

  /** Whether the rules written last are still in the kernel. */
  hasRules(): boolean {
    return standsUnder(this.#nftables, this.#written) && this.#hasFastTable() && !isSavedCopy(this.#netfilter);
  }

  #hasFastTable(): boolean {
    return !this.#fastPath.isPresent || this.#nftables.hasTable(fastTableName);
  }

  /** Why the packets of a link take the normal path; "" if they take the fast path, undefined if none are followed. */
  fastPathObstacle(link: LinkId): string | undefined {
    return this.#fastPath.obstacle(link);
  }

  /** Which firewall may drop forwarded packets, and the command that lets them pass. */
  firewallText(what: string): string {
    const listing = this.#nftables.list("list chains");
    const { fabric = [], links = [] } = this.#state ?? {};
    const devices = new Set(links.flatMap((link) => this.#network.current().deviceOf.get(localEndOf(link)) ?? []));
    for (const name of this.#routing.written?.forwarding ?? []) if (!isChannelDevice(name)) devices.add(name);
    const forwarded = { kind: "marked", marks: this.#options.marks, fabric, devices: [...devices] } as const;
    return firewallText(what, listing.ok ? listing.objects : [], forwarded);
  }

  /** Adapts the rules if the host's devices, neighbours or routes have changed, and connection tracking if its firewall has. */
  followRoutes(depth: CheckDepth): void {
    const mayHaveChanged = this.#tableWatch.wasDisturbed || depth === "everything";
    if (mayHaveChanged && this.tracking.reread()) this.retrack();
    if (depth === "everything" && this.#passing.refresh()) this.#routing.restore(this.#state);
    this.#followHost(depth);
    if (this.#state !== undefined && mayHaveChanged) this.#filterTunnels(this.#state.links);
    if (
      this.#scope === undefined ||
      !this.#fastPath.isOutdated(this.#scope, depth === "everything" ? depth : "notified")
    )
      return;
    if (!this.#writeFastPath(this.#scope)) {
      // The kernel is not at fault if another program has just removed the sets. The next check restores them.
      if (this.#tableWatch.hasChanged()) return;
      // Older kernels remove a chain together with its device, without a transaction.
      this.#fastPath.reread(this.#listObjects(fastTableName));
      if (!this.#writeFastPath(this.#scope)) this.#dropFastPath(this.#scope);
    }
    this.#tableWatch.rewritten();
  }

  #writeFastPath(scope: RuleScope): boolean {
    const update = this.#fastPath.update(scope);
    const { ok } = this.#commit([update], scope);
    if (ok) this.#fastPath.written(update);
    return ok;
  }

  /** Writes the rules and sysctls that follow from {@link tracking}, after it has changed. */
  retrack(): void {
    const scope = this.#scope;
    const state = this.#state ?? scope?.state;
    if (scope !== undefined && state !== undefined)
      this.#write(state, { ...scope.host, ...this.tracking.of(state) }, "");
    this.#routing.restore(this.#state);
  }

  /** Writes the rules of these watches, besides those of the state's. @throws Error with nft's message */
  watchClients(watches: readonly ClientWatch[]): void {
    this.#lastingWatches = watches;
    const scope = this.#scope;
    if (this.#state !== undefined && scope !== undefined && !isDeepStrictEqual(scope.host.lastingWatches, watches))
      this.#write(this.#state, { ...scope.host, lastingWatches: watches }, "");
  }

  /** The kernel does not notify this process of neighbours and of the bridges' sysctls. */
  #followHost(depth: CheckDepth): void {
    const state = this.#state;
    const before = this.#followed;
    const network = this.#network.current();
    if (state === undefined || (depth === "notified" && network === before)) return;
    const { silent } = this.#neighbours;
    this.#neighbours.read(network);
    if (!isDeepStrictEqual(silent, this.#neighbours.silent)) this.#routing.restore(state);
    this.#reentries.keep(state.links, network);
    const host = this.#host(state, this.#routing.written);
    const isRecreated = hasRecreatedDevice(before, network);
    // Hooks and `fwd` keep the index of a device, so they must be written again although their text is the same.
    if (isRecreated) this.reread();
    if (isRecreated || !isDeepStrictEqual(host, this.#scope?.host)) this.#write(state, host, "");
    this.#followed = network;
  }

  /** The private addresses that IPVS may serve. */
  ipvsAddresses(): readonly IpAddress[] {
    return this.#passing.balanced;
  }

  ipvsWasUntracked(): boolean {
    return this.#routing.ipvsWasUntracked();
  }

  #dropFastPath(scope: RuleScope): void {
    this.#fastPath.giveUp();
    this.#fastPath.reread(this.#listObjects(fastTableName));
    const removal = this.#fastPath.update(scope);
    if (removal.change !== "") this.run(removal.change);
    this.#fastPath.written(removal);
  }

  /**
   * Compares the kernel with the applied state.
   * @throws KernelError
   */
  damage(depth: CheckDepth): KernelDamage {
    return { rules: this.#damagedRules(depth === "everything"), routing: this.#routing.damage(this.#state, depth) };
  }

  /** Restores routing and sysctls. @throws KernelError */
  restoreRouting(): void {
    this.#routing.restore(this.#state);
  }

  /** Reads the kernel's objects again, because another program has changed them. */
  reread(): void {
    this.#isCopy = isSavedCopy(this.#netfilter);
    this.#emptied ||= this.#isCopy && this.#state !== undefined;
    this.#gated = this.#nftables.hasTable(gateTableName);
    this.#objects = this.#listObjects(tableName) ?? noObjects;
    this.#fastPath.reread(this.#listObjects(fastTableName));
    this.#copies.reread((table) => this.#listObjects(table));
    this.#grouping = { ...this.#grouping, pools: this.#besideKernelSets(this.#grouping.pools.all) };
    this.#written = this.fence;
  }

  /** An interrupted write may have left the sets of further pools. No new pool gets their numbers. */
  #besideKernelSets(pools: readonly Pool[]): Pools {
    return new Pools(pools, highestNumber(this.#objects.sets, /_p(\d+)$/));
  }

  /** Takes the rules for complete that were just restored. */
  restored(): void {
    this.#restorations++;
    this.#emptied = false;
    this.#tableWatch.accept();
    this.#elementWatch.accept();
  }

  /** The host's network devices, without those of baton. */
  devices(): readonly NetworkDevice[] {
    return this.#network.current().devices;
  }

  /** The device of each address, if that device is up. */
  get deviceOf(): ReadonlyMap<IpAddress, string> {
    return this.#network.current().deviceOf;
  }

  /** Why the kernel has refused the link's device or route; undefined if it has not. */
  failureOf(link: Link): BatonError | undefined {
    return this.#routing.failureOf(link);
  }

  /** The kinds of channels that this kernel supports, found by trying. */
  channels(): readonly ChannelKind[] {
    return ["direct", ...supportedTunnels(this.#routes)];
  }

  /** Keeps the kernel from giving the ports of these kinds of channels to other programs' outgoing sockets. */
  reservePorts(kinds: readonly ChannelKind[]): void {
    this.#routing.reservePorts(kinds);
  }

  /**
   * Writes the rules of an empty state if baton has no table yet. Existing rules, including those of the boot gate, stay
   * unchanged.
   */
  begin(): void {
    separateLocalTable(this.#routes);
    if (this.#objects.chains.length === 0) this.#writeEmpty();
    this.#routing.restore(undefined);
  }

  #writeEmpty(): void {
    const empty = { fabric: [], probeSource: "0.0.0.0" as IpAddress, addresses: [], links: [], barriers: [] };
    this.#write(empty, this.#host(empty, undefined), "");
  }

  /** Removes the boot gate. Call it if this host forwards no connections, so that it may reject unknown packets. */
  openGate(): void {
    if (this.#gated) this.run(removeGate);
    this.#gated = false;
  }

  /** @throws KernelError, or Error with nft's message. The next apply repeats the steps that were done. */
  apply(state: AgentState, fence: Fence): void {
    if (this.#passing.watch(state)) this.#routing.restore(undefined);
    this.#neighbours.watch(state.links, this.#network.current());
    this.#reentries.keep(state.links, this.#network.current());
    this.#routing.apply(state, (routing) => {
      const host = this.#host(state, routing);
      this.#write(state, host, `${renderFence(fence)}${this.#gated ? removeGate : ""}`);
      this.#gated = false;
      this.#written = fence;
      this.#state = state;
    });
    this.#filterTunnels(state.links);
    this.#guardFollowed(state);
    markOpening(this.#netfilter, state, this.#options.marks);
  }

  /** Runs a transaction on baton's tables. @throws Error with nft's message */
  run(commands: string): void {
    const outcome = this.#tableWatch.run(commands);
    if (!outcome.ok) throw new Error(`nftables refused: ${outcome.message}`);
  }

  /** See {@link PooledSets.counters}. */
  counters(): ReadonlyMap<string, Counter> {
    try {
      return this.sets.counters();
    } catch (error) {
      // The next complete comparison must find the cause, or the agent ends.
      this.#elementWatch.doubt();
      throw error;
    }
  }

  /** Removes everything that baton added to the kernel, and restores the sysctls that it changed. */
  cleanup(): void {
    this.run(`${removeTables}${removeGate}`);
    this.checkRoutes.retain([]);
    removeLeftKeepAlives();
    this.#routing.remove();
    this.#filterTunnels([]);
    this.#reentries.keep([], this.#network.current());
    this.#guard.set(undefined);
    this.#objects = noObjects;
    this.#grouping = noGrouping;
    this.#state = undefined;
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #damagedRules(complete: boolean): KernelDamage["rules"] {
    const changed =
      this.#tableWatch.hasChanged() || this.#elementWatch.hasChanged(complete) || this.#emptied || this.#isCopy;
    if (!changed && (!complete || this.#hadRules.get(this.#netfilter, () => this.hasRules()))) return "complete";
    this.#hadRules.forget();
    if (this.#emptied || isSavedCopy(this.#netfilter) || !this.#hasAllSets()) return "lost";
    const isInDoubt = this.#tableWatch.isInDoubt || !this.#tableWatch.canCompare;
    return isInDoubt && this.hasRules() ? "doubtful" : "damaged";
  }

  #hasAllSets(): boolean {
    const hasSets = (table: string, wanted: readonly string[]): boolean => {
      const present = new Set(this.#listObjects(table)?.sets);
      return wanted.every((name) => present.has(name));
    };
    return hasSets(tableName, this.#objects.sets) && hasSets(fastTableName, this.#fastPath.objects.sets);
  }

  #filterTunnels(links: readonly Link[]): void {
    keepTunnelFilter({ routes: this.#routes, netfilter: this.#netfilter }, "channel", filteredTunnels(links));
  }

  /** The guard only covers the time in which other programs have damaged the rules, so the state holds without it. */
  #guardFollowed(state: AgentState): void {
    const guard = agentGuard(state, this.#options.marks);
    const refusal = this.#guard.set(guard);
    if (refusal !== undefined) this.#options.onUnguarded(refusal);
  }

  /** `ending` is in the transaction that changes the rules, so the gate is never removed and the fence never changed without them. */
  #write(state: AgentState, host: AgentHost, ending: string): void {
    if (this.#isCopy || isSavedCopy(this.#netfilter)) this.reread();
    const start = this.#isCopy ? removeTables : "";
    const scope = new RuleScope(state, host, groupingOf(state, host, this.#grouping));
    const main = updateOf(tableName, agentTable(scope), this.#objects);
    const fastPath = this.#fastPath.update(scope);
    const copies = this.#copies.update(scope);
    if (this.#commit([main, fastPath, ...copies], scope, start, ending).ok) {
      this.#fastPath.written(fastPath);
      this.#copies.written(copies);
    } else if (this.#objects.rules !== undefined) {
      // Another program may have just removed something that the changed chains need.
      this.#emptied ||= !this.#hasAllSets();
      this.reread();
      this.#write(state, host, ending);
      return;
    } else {
      // A kernel without the modules for the other tables must not refuse the state.
      const outcome = this.#commit([main], scope, start, ending);
      if (!outcome.ok) {
        this.reread();
        throw new Error(`nftables refused: ${outcome.message}`);
      }
      if (!this.#writeFastPath(scope)) this.#dropFastPath(scope);
      if (this.#commit(copies, scope).ok) this.#copies.written(copies);
      else this.#options.onLimited(withoutCopies);
    }
    this.#isCopy = false;
    this.#scope = scope;
    this.#grouping = scope.grouping;
    this.#tableWatch.rewritten();
    this.#objects = main.wanted;
    this.#inherited = new Set([...this.#inherited].filter((name) => scope.grouping.pools.placeOf(name) !== undefined));
  }

  /** Runs the steps of the updates. New tables need only one transaction, because no packet is under way in them. */
  #commit(updates: readonly TableUpdate[], { grouping }: RuleScope, start = "", ending = ""): NftablesOutcome {
    const run = (commands: string): NftablesOutcome =>
      commands === "" ? { ok: true, output: "" } : this.#tableWatch.run(commands);
    const [preparation = "", change = "", removal = ""] = (["preparation", "change", "removal"] as const).map((step) =>
      updates.map((update) => update[step]).join(""),
    );
    if (updates.every(({ present }) => present.chains.length + present.sets.length === 0))
      return run(start + preparation + change + removal + ending);
    const prepared = run(start + preparation);
    if (!prepared.ok) return prepared;
    const earlier = new EarlierSets(this.#netfilter, updates, grouping.pools, this.#options.onLimited);
    earlier.copy();
    const changed = run(change + ending);
    if (!changed.ok) return changed;
    earlier.copy();
    return run(earlier.addCounters() + removal);
  }

  #host(state: AgentState, routing: Routing | undefined): AgentHost {
    const { addresses, links } = state;
    const { marks, hostedPorts, controlPeers = () => [] } = this.#options;
    const rulesOf = { marks, ...this.tracking.of(state), hostedPorts, controlPeers: controlPeers() };
    const { deviceOf, bridges, defaultSource } = this.#network.current();
    const needed = [...addresses.map(hostAddressOf), ...links.map(localEndOf)];
    const lost = needed.filter((own) => !deviceOf.has(own)).map((own) => [own, absentDevice] as const);
    return {
      ...rulesOf,
      deviceOf: lost.length === 0 ? deviceOf : new Map([...deviceOf, ...lost]),
      defaultSource,
      passing: this.#passing.of(state),
      neighbours: this.#neighbours.found,
      filteringBridges: links.length === 0 ? [] : filteringBridges(bridges),
      guardedDevices: routing === undefined ? [] : this.#routing.guardedDevices(routing),
      guardedIpv6: routing?.guardedIpv6 ?? [],
      loosenedDevices: routing?.loosened,
      reentryDevices: this.#reentries.devices,
      lastingWatches: this.#lastingWatches,
      verdictMaps: this.#options.verdictMaps,
    };
  }

  /** Undefined if there is no such table. */
  #listObjects(table: string): TableObjects | undefined {
    return !this.#isCopy && this.#nftables.hasTable(table) ? listObjects(this.#netfilter, table) : undefined;
  }
}

/** 0 if no name has a number. */
function highestNumber(names: readonly string[], pattern: RegExp): number {
  return names.reduce((highest, name) => Math.max(highest, Number(pattern.exec(name)?.[1] ?? 0)), 0);
}
