/**
 * Changes and reads the elements of single addresses and links in the sets that they share (src/host/dataplane/nft/pools.ts). The
 * methods take the names of names.ts, such as `follow_7`. The keys that they return lack the address.
 */
import { type IpAddress, ipAddressFromBytes } from "../../core/flow/address.ts";
import type { Link } from "../../core/node/state.ts";
import { type ElementChange, renderElementChanges } from "../../host/dataplane/agent/elements.ts";
import { fastTableName } from "../../host/dataplane/agent/fast-path.ts";
import type { FlowTuple, SetChange } from "../../host/dataplane/agent/flow-sets.ts";
import {
  balancedCounter,
  counterName,
  fastShareOf,
  membersSet,
  type PoolKind,
  poolKinds,
  suffixOf,
  tableName,
} from "../../host/dataplane/nft/names.ts";
import { type Place, type Pool, type Pools, pooledName } from "../../host/dataplane/nft/pools.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import { viewOf } from "../../host/kernel/netlink/attributes.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { type Counter, readCounters } from "../../host/kernel/nftables/nft-objects.ts";
import {
  absentFrom,
  commit,
  keysAt,
  packed,
  stepsOf,
  type Transaction,
} from "../../host/kernel/nftables/set-changes.ts";
import { type SetElement, streamSetElements } from "../../host/kernel/nftables/set-elements.ts";
import { SetReadings } from "../../host/kernel/nftables/set-readings.ts";
import { TableWatch } from "../../host/kernel/nftables/table-watch.ts";
import { rawAddress } from "../../host/kernel/routing/rtnetlink.ts";
import { FlowListings } from "./flow-listings.ts";

export interface PooledSetsParts {
  readonly netfilter: NetlinkSocket;
  /** Those that the kernel has now. */
  pools(): Pools;
  /** The links at which this host is the owner. */
  ownedLinks(): readonly Link[];
  /** The sets of which the table of the fast path has a copy. */
  fastSets(): readonly string[];
  /** @throws Error with nft's message */
  run(commands: string): void;
}

/** All methods throw a KernelError ENOENT for a name that the applied state does not have. */
export class PooledSets implements Disposable {
  readonly #parts: PooledSetsParts;
  readonly #readings = new SetReadings<ReadonlyMap<IpAddress, readonly Uint8Array[]>>();
  readonly #counters = new SetReadings<ReadonlyMap<string, Counter>>();
  readonly #listings = new FlowListings();

  constructor(parts: PooledSetsParts) {
    this.#parts = parts;
  }

  /** Changes sets of flows, and their copies in the table of the fast path. @throws KernelError, SetFull */
  changeSets(changes: readonly SetChange[]): void {
    const placed = changes
      .filter(({ flows }) => flows.length > 0)
      .map((change) => ({ ...change, ...this.#placeOf(change.set) }));
    const fastSets = this.#parts.fastSets();
    const tablesOf = (set: string): string[] => (fastSets.includes(set) ? [tableName, fastTableName] : [tableName]);
    function* steps(): Generator<Transaction> {
      for (const change of placed) yield* stepsOf(change, tablesOf(change.set), keysAt(change.own));
    }
    for (const transaction of packed(steps())) TableWatch.own(() => commit(this.#parts.netfilter, transaction));
    for (const change of placed) this.#listings.note(change);
  }

  /** One transaction. @throws Error with nft's message */
  changeElements(changes: readonly ElementChange[]): void {
    const commands = renderElementChanges(changes, (name) => this.#placeOf(name));
    if (commands !== "") this.#parts.run(commands);
  }

  /** The name of the kernel's set. */
  sharedName(name: string): string {
    return this.#placeOf(name).set;
  }

  absentFrom(name: string, flows: readonly FlowTuple[]): FlowTuple[] {
    const { set, own } = this.#placeOf(name);
    return absentFrom(this.#parts.netfilter, tableName, set, flows, keysAt(own));
  }

  /** For small sets. Empty if the set is missing. A loop over many addresses reads the kernel once. */
  keysOf(name: string): readonly Uint8Array[] {
    const place = this.#parts.pools().placeOf(name);
    if (place === undefined) return [];
    const ownBytes = rawAddress(place.own).length;
    const read = (): Map<IpAddress, Uint8Array[]> => {
      const keys = elementsIn(this.#parts.netfilter, tableName, place.set).map(({ key }) => key);
      return Map.groupBy(keys, (key) => ipAddressFromBytes(key.subarray(0, ownBytes)));
    };
    return (this.#readings.get(place.set, read).get(place.own) ?? []).map((key) => key.subarray(ownBytes));
  }

  /** For sets of flows. Other tasks run meanwhile. */
  async listFlows(name: string): Promise<Iterable<Uint8Array>> {
    const place = this.#placeOf(name);
    const pool = this.#parts.pools().all.find((one) => place.set.endsWith(pooledName("", one)));
    return this.#listings.take(place, pool?.members.keys() ?? []);
  }

  /** Counters of the same name in both tables are added up. Those without packets may be absent. @throws Error if some are missing */
  counters(): ReadonlyMap<string, Counter> {
    return this.#counters.get("all", () => this.#readCounters());
  }

  [Symbol.dispose](): void {
    this.#listings[Symbol.dispose]();
  }

  #readCounters(): ReadonlyMap<string, Counter> {
    const { netfilter, pools, fastSets } = this.#parts;
    const counters = new Map<string, Counter>();
    const add = (name: string, counter: Counter): void => {
      const before = counters.get(name);
      counters.set(name, before === undefined ? counter : sumOf(before, counter));
    };
    for (const pool of pools().all)
      for (const { name } of poolKinds[pool.kind].sets.filter(({ options }) => options?.endsWith("counter"))) {
        const set = pooledName(name, pool);
        for (const table of fastSets().includes(set) ? [tableName, fastTableName] : [tableName]) {
          const elements = elementsIn(netfilter, table, set);
          if (table === tableName && elements.length < pool.members.size)
            throw new Error("counters of baton are missing in the kernel");
          for (const [own, counter] of countersOf(elements)) {
            const id = pool.members.get(own);
            if (id === undefined) continue;
            const member = `${name}_${suffixOf(pool.kind, own, id)}`;
            add(member, counter);
            if (table === fastTableName) add(fastShareOf(member), counter);
          }
        }
      }
    // The packets of IPVS show no address of a link, so they count for each.
    const owned = this.#parts.ownedLinks();
    const balanced = owned.length === 0 ? undefined : readCounters(netfilter, tableName).get(balancedCounter);
    if (balanced !== undefined) for (const { id } of owned) add(counterName("passed_on", id), balanced);
    return counters;
  }

  #placeOf(name: string): Place {
    const place = this.#parts.pools().placeOf(name);
    if (place === undefined) throw new KernelError(`find the set ${name}`, "ENOENT");
    return place;
  }
}

/** The pools that an earlier process has left. `sets`: those of the main table. */
export function readPools(netfilter: NetlinkSocket, sets: readonly string[]): Pool[] {
  return sets.flatMap((set): Pool[] => {
    const [, kind = "", number] = new RegExp(`^${membersSet.name}_(\\w+)_p(\\d+)$`).exec(set) ?? [];
    const keys = Object.hasOwn(poolKinds, kind) ? elementsIn(netfilter, tableName, set).map(({ key }) => key) : [];
    if (keys[0] === undefined) return [];
    // The id is a mark, which has the byte order of the host.
    const members = new Map(
      keys.map((key) => [ipAddressFromBytes(key.subarray(0, -4)), viewOf(key).getUint32(key.length - 4, true)]),
    );
    return [{ number: Number(number), kind: kind as PoolKind, family: keys[0].length === 8 ? 4 : 6, members }];
  });
}

/** By address. It leaves out those that have counted nothing, which are most. */
export function countersOf(elements: readonly SetElement[]): Map<IpAddress, Counter> {
  const counters = new Map<IpAddress, Counter>();
  for (const { key, packets, bytes } of elements)
    if (packets > 0) counters.set(ipAddressFromBytes(key), { packets: BigInt(packets), bytes: BigInt(bytes) });
  return counters;
}

export function sumOf(one: Counter, other: Counter): Counter {
  return { packets: one.packets + other.packets, bytes: one.bytes + other.bytes };
}

/** None if another program has just removed the set. */
export function elementsIn(netfilter: NetlinkSocket, table: string, set: string): SetElement[] {
  try {
    return [...streamSetElements(netfilter, table, set)];
  } catch (error) {
    if (error instanceof KernelError && error.errno === "ENOENT") return [];
    throw error;
  }
}
