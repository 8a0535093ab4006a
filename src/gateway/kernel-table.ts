/**
 * The gateway's nftables table in the kernel, and its fence.
 *
 * It remembers what it has written, so that a change writes only the differences. The table of an earlier run is not
 * known in detail and is replaced as a whole, in one transaction that does not affect traffic.
 */

import { addressFamilies, type IpAddress, parseIpAddress } from "../core/flow/address.ts";
import { type Fence, isSameFence } from "../core/node/fence.ts";
import {
  bypassedChains,
  type GatewayCounter,
  type GatewayTable,
  gatewayCounters,
  removeTable,
  renderChange,
  renderTable,
  startTable,
} from "../host/dataplane/gateway/gateway-ruleset.ts";
import { removeGate } from "../host/dataplane/nft/boot-gate.ts";
import { removeFence, renderFence } from "../host/dataplane/nft/fence-table.ts";
import { tableName } from "../host/dataplane/nft/names.ts";
import { familyWords } from "../host/dataplane/nft/rule-family.ts";
import { padded } from "../host/dataplane/nft/saved-copies.ts";
import { NetlinkSocket, netlinkFamily } from "../host/kernel/netlink/netlink.ts";
import { isSavedCopy, readFence, standsUnder } from "../host/kernel/nftables/fence-table.ts";
import { Guard } from "../host/kernel/nftables/guard.ts";
import { listObjects, readCounters } from "../host/kernel/nftables/nft-objects.ts";
import type { Nftables, NftablesObject } from "../host/kernel/nftables/nftables.ts";
import { refusalOf } from "../host/kernel/nftables/owned-tables.ts";
import { commit } from "../host/kernel/nftables/set-changes.ts";
import { bypassRenames } from "../host/kernel/nftables/table-copy.ts";
import { TableWatch } from "../host/kernel/nftables/table-watch.ts";
import type { FastPath } from "./fast-path.ts";

export type WriteOutcome = { readonly ok: true } | { readonly ok: false; readonly message: string };

/** Listing more elements after each change by another program would take too long. */
const comparedMappingsMax = 10_000;

export class KernelTable implements Disposable {
  readonly #nftables: Nftables;
  readonly #fastPath: FastPath | undefined;
  #table: GatewayTable | undefined;
  #fence: Fence | undefined;
  readonly #watch: TableWatch;
  readonly #netlink = new NetlinkSocket(netlinkFamily.netfilter);
  readonly #guard = new Guard();
  /** The next table replaces one that another program has damaged. */
  #restoring = false;

  /** Reads the fence that is already in the kernel. */
  constructor(nftables: Nftables, fastPath?: FastPath) {
    this.#fastPath = fastPath;
    this.#nftables = nftables;
    this.#watch = new TableWatch(nftables, [tableName], () => this.#hasTranslations());
    // A fence without the table does not count: another program has removed the rules.
    this.#fence = nftables.hasTable(tableName) && !isSavedCopy(this.#netlink) ? readFence(nftables) : undefined;
  }

  /** Fence of the state in the kernel; undefined if there is none. */
  get fence(): Fence | undefined {
    return this.#fence;
  }

  /**
   * Writes the table in one transaction. If the kernel refuses the differences, because another program has changed the
   * table, the whole table is written. Without a fence, the table does not count as a state.
   */
  write(table: GatewayTable, fence: Fence | undefined): WriteOutcome {
    const before = this.#table;
    const isChanged = before !== undefined && this.#writeChange(before, table, fence);
    // Rendering a long table takes a tenth of a second, for which a flip must not wait.
    const done: WriteOutcome = isChanged ? { ok: true } : this.#writeWhole(table, fence);
    if (!done.ok) return done;
    if (!isChanged || before?.rules !== table.rules) this.#watch.rewritten();
    this.#table = table;
    this.#fence = fence;
    if (this.#restoring) this.#watch.accept();
    this.#restoring = false;
    return done;
  }

  #writeChange(before: GatewayTable, table: GatewayTable, fence: Fence | undefined): boolean {
    const write = (): boolean => this.#run(`${renderChange(before, table)}${this.#fenceText(fence)}`).ok;
    return this.#fastPath?.change(table, write) ?? write();
  }

  /** Removes the boot gate and the fast path. {@link keepFastPath} adds the fast path again. */
  #writeWhole(table: GatewayTable, fence: Fence | undefined): WriteOutcome {
    const { chains } = listObjects(this.#netlink, tableName);
    const start = bypassedChains.every((chain) => chains.includes(padded(chain))) ? "" : startTable;
    const text = `${start}${renderTable(table)}${fence === undefined ? removeFence : renderFence(fence)}${removeGate}`;
    this.#fastPath?.remove();
    const outcome = this.#run(text);
    const renames = outcome.ok && start !== "" ? bypassRenames(this.#netlink, tableName) : [];
    // The kernel refuses them if another program has just removed the table. A later check restores it.
    if (renames.length > 0) refusalOf(() => this.#watch.during(() => commit(this.#netlink, renames)));
    return outcome;
  }

  /** Adds, changes or removes the fast path, as the host's routes and firewall require. Call it often. */
  keepFastPath(nowMs: number): void {
    if (this.#table !== undefined) this.#fastPath?.keep(this.#table, nowMs);
  }

  /** Whether the rules written last are still in the kernel, complete and unchanged. */
  hasRules(): boolean {
    return !this.isDamaged() && standsUnder(this.#nftables, this.#fence) && !isSavedCopy(this.#netlink);
  }

  /** Whether another program is known to have changed the table. Takes microseconds if nothing has changed. */
  isDamaged(): boolean {
    return this.#watch.hasChanged();
  }

  /** Forgets what was written, so that the next write replaces the whole table. */
  forget(): void {
    this.#table = undefined;
    this.#fence = undefined;
    this.#restoring = true;
  }

  /** Replaces the guard, which protects connections while the table is damaged. Returns why the kernel refused it. */
  guard(ruleset: string | undefined): string | undefined {
    return this.#guard.set(ruleset);
  }

  /** Packets counted for each retiring translation; undefined if the kernel can't list them. */
  retiringPackets(): ReadonlyMap<IpAddress, bigint> | undefined {
    const elements = this.#elements("set", "retiring");
    return elements && new Map(elements.flatMap((element) => countedElement(element) ?? []));
  }

  /** Includes the packets of the fast path. */
  counters(): Readonly<Partial<Record<GatewayCounter, number>>> {
    const counters = [...readCounters(this.#netlink, tableName)].filter(([name]) => name in gatewayCounters);
    const { in: inward = 0, out: outward = 0 } = this.#fastPath?.packets() ?? {};
    const fast: Record<string, number> = { translated_in: inward, forwarded_in: inward, translated_out: outward };
    return Object.fromEntries(counters.map(([name, { packets }]) => [name, Number(packets) + (fast[name] ?? 0)]));
  }

  /** Removes the gateway's tables and the boot gate, if they exist. */
  remove(): WriteOutcome {
    return this.#run(`${removeTable}${removeFence}${removeGate}`);
  }

  [Symbol.dispose](): void {
    this.#guard[Symbol.dispose]();
    this.#watch[Symbol.dispose]();
    this.#netlink[Symbol.dispose]();
  }

  #hasTranslations(): boolean {
    const table = this.#table;
    if (table === undefined || table.toPrivate.size > comparedMappingsMax) return true;
    const isSame = (listed: readonly unknown[] | undefined, wanted: readonly unknown[]) =>
      listed?.length === wanted.length && new Set([...listed, ...wanted].map(String)).size === wanted.length;
    return (
      isSame(this.#elements("map", "to_private"), [...table.toPrivate]) &&
      isSame(this.#elements("map", "to_public"), [...table.toPublic]) &&
      isSame(this.#elements("set", "translated"), [...table.toPublic.keys()])
    );
  }

  /** Elements of the sets, or pairs of the maps, of both families; undefined if one is missing. */
  #elements(kind: "map" | "set", name: string): readonly unknown[] | undefined {
    const listings = addressFamilies.map((family) =>
      this.#nftables.list(`list ${kind} ${tableName} ${familyWords[family].named(name)}`),
    );
    if (!listings.every((listing) => listing.ok)) return undefined;
    return listings.flatMap(({ objects }) => objects.flatMap((object) => objectAt(object, kind)?.elem ?? []));
  }

  #run(text: string): WriteOutcome {
    if (text === "") return { ok: true };
    const outcome = this.#watch.run(text);
    return outcome.ok ? { ok: true } : outcome;
  }

  #fenceText(fence: Fence | undefined): string {
    if (fence === undefined) return this.#fence === undefined ? "" : removeFence;
    return isSameFence(this.#fence, fence) ? "" : renderFence(fence);
  }
}

/** `{"elem": {"val": "10.77.0.11", "counter": {"packets": 4, "bytes": 336}}}` */
function countedElement(element: unknown): readonly [IpAddress, bigint][] | undefined {
  const { val, counter } = objectAt(element, "elem") ?? {};
  const address = typeof val === "string" ? parseIpAddress(val) : undefined;
  const packets = objectAt({ counter }, "counter")?.packets;
  return address === undefined || typeof packets !== "number" ? undefined : [[address, BigInt(packets)]];
}

function objectAt(value: unknown, key: string): Readonly<Record<string, unknown>> | undefined {
  const held = typeof value === "object" && value !== null ? (value as NftablesObject)[key] : undefined;
  return typeof held === "object" && held !== null ? (held as Readonly<Record<string, unknown>>) : undefined;
}
