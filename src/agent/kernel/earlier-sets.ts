/**
 * Moves the content of an agent up to version 0.7.0 into the pools (src/host/dataplane/nft/pools.ts). Such an agent has a set or
 * a counter for each name of names.ts.
 *
 * Its rules change their sets until the new rules replace them. So the elements are copied before that transaction, and their
 * changes after it.
 */
import type { Place, Pools } from "../../host/dataplane/nft/pools.ts";
import type { TableUpdate } from "../../host/dataplane/nft/table-update.ts";
import { attribute, nestedAttribute } from "../../host/kernel/netlink/attributes.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { nftMessage } from "../../host/kernel/nftables/nft-message.ts";
import { readCounters } from "../../host/kernel/nftables/nft-objects.ts";
import { refusalOf } from "../../host/kernel/nftables/owned-tables.ts";
import {
  absentFrom,
  commit,
  type ElementKeys,
  packed,
  type Transaction,
  timeAttribute,
} from "../../host/kernel/nftables/set-changes.ts";
import { elementField } from "../../host/kernel/nftables/set-elements.ts";
import { elementRequests } from "../../host/kernel/nftables/table-copy.ts";
import { TableWatch } from "../../host/kernel/nftables/table-watch.ts";
import { rawAddress } from "../../host/kernel/routing/rtnetlink.ts";
import { keyOfText, textOfKey } from "./flow-listings.ts";
import { countersOf, elementsIn, sumOf } from "./pooled-sets.ts";

/** A replacement takes three messages, which must fit into one transaction. */
const elementsPerStep = 500;
/** An element whose end has moved by less was not renewed: a listing takes time. */
const toleranceMs = 250;

/** Packets fill these sets again without a loss, together with others that an earlier agent lacks. */
const refilled = /^(?:translated|clashing)_/;

interface Move extends Place {
  readonly table: string;
  readonly name: string;
}

interface Element {
  /** Bytes as text. */
  readonly key: string;
  readonly timeoutMs?: number;
  /** By `performance.now()`. */
  readonly endMs?: number;
}

const textKeys: ElementKeys<string> = {
  bytes: ({ length }) => length,
  write: (key, view, at) => new Uint8Array(view.buffer, view.byteOffset + at).set(keyOfText(key)),
};

export class EarlierSets {
  readonly #netfilter: NetlinkSocket;
  readonly #sets: readonly Move[];
  readonly #counters: readonly Move[];
  readonly #onLost: (message: string) => void;
  /** The end of each element at the last copy. */
  readonly #copied = new Map<Move, Map<string, number>>();

  constructor(
    netfilter: NetlinkSocket,
    updates: readonly TableUpdate[],
    pools: Pools,
    onLost: (message: string) => void,
  ) {
    const movesOf = (kind: "sets" | "counters"): Move[] =>
      updates.flatMap(({ table, present, wanted }) =>
        present[kind].flatMap((name) => {
          const place = refilled.test(name) ? undefined : pools.placeOf(name);
          if (place === undefined) return [];
          const isWanted =
            kind === "sets" ? wanted.sets.includes(place.set) : wanted.elements?.get(place.set)?.has(place.own);
          return isWanted ? { ...place, table, name } : [];
        }),
      );
    this.#netfilter = netfilter;
    this.#sets = movesOf("sets");
    this.#counters = movesOf("counters");
    this.#onLost = onLost;
  }

  /** Copies what has changed since the last call. The pools' sets must exist. */
  copy(): void {
    for (const move of this.#sets) {
      const refusal = refusalOf(() => {
        for (const transaction of packed(this.#stepsOf(move)))
          TableWatch.own(() => commit(this.#netfilter, transaction, `copy the set ${move.name}`));
      });
      if (refusal !== undefined) this.#onLost(`could not keep all elements of the set ${move.name}: ${refusal}`);
    }
  }

  /** Commands that add the counters to their elements. They belong into the transaction that deletes the counters. */
  addCounters(): string {
    const tables = Map.groupBy(this.#counters, ({ table }) => table);
    const commands = [...tables].flatMap(([table, ofTable]) => {
      const earlier = readCounters(this.#netfilter, table);
      return [...Map.groupBy(ofTable, ({ set }) => set)].flatMap(([set, moves]) => {
        const present = countersOf(elementsIn(this.#netfilter, table, set));
        const sums = moves.flatMap(({ name, own }) => {
          const before = earlier.get(name);
          const since = present.get(own) ?? { packets: 0n, bytes: 0n };
          return before === undefined || before.packets === 0n ? [] : { own, ...sumOf(before, since) };
        });
        const keys = sums.map(({ own }) => own).join(", ");
        const elements = sums
          .map(({ own, packets, bytes }) => `${own} counter packets ${packets} bytes ${bytes}`)
          .join(", ");
        return keys === ""
          ? []
          : `delete element ${table} ${set} { ${keys} }\nadd element ${table} ${set} { ${elements} }\n`;
      });
    });
    return commands.join("");
  }

  *#stepsOf(move: Move): Generator<Transaction> {
    const before = this.#copied.get(move) ?? new Map<string, number>();
    const nowMs = performance.now();
    const elements = elementsIn(this.#netfilter, move.table, move.name).map(
      ({ key, timeoutMs, remainingMs }): Element => ({
        key: textOfKey(key),
        ...(remainingMs !== undefined && { endMs: nowMs + remainingMs }),
        // Rules may have renewed it beyond its timeout, but the kernel accepts no such element.
        ...(timeoutMs > 0 && { timeoutMs: Math.max(timeoutMs, remainingMs ?? 0) }),
      }),
    );
    const ends = new Map(elements.map(({ key, endMs = 0 }) => [key, endMs]));
    this.#copied.set(move, ends);
    // A listing may miss an element.
    const unlisted = [...before.keys()].filter((key) => !ends.has(key));
    const gone = absentFrom(this.#netfilter, move.table, move.name, unlisted, textKeys).map((key) => ({ key }));
    const added = elements.filter(({ key }) => !before.has(key));
    const renewed = elements.filter(({ key, endMs = 0 }) => Math.abs(endMs - (before.get(key) ?? endMs)) > toleranceMs);
    const { newElements: add, deleteElements: remove } = nftMessage;
    yield* steps(move, gone, [add, remove]);
    yield* steps(move, added, [add]);
    yield* steps(move, renewed, [add, remove, add]);
  }
}

function* steps(
  { table, set, own }: Move,
  elements: readonly Element[],
  types: readonly number[],
): Generator<Transaction> {
  const prefix = textOfKey(rawAddress(own));
  for (let start = 0; start < elements.length; start += elementsPerStep) {
    const encoded = elements.slice(start, start + elementsPerStep).map((element) => encode(prefix, element));
    yield types.flatMap((type) => elementRequests(table, type, set, encoded));
  }
}

/** In a key of several fields, each field is padded to four bytes. */
function encode(prefix: string, { key, timeoutMs, endMs }: Element): Uint8Array {
  const bytes = keyOfText(prefix + key.padEnd(Math.ceil(key.length / 4) * 4, "\0"));
  return nestedAttribute(
    elementField.element,
    nestedAttribute(elementField.key, attribute(elementField.value, bytes)),
    ...timeAttribute(elementField.timeout, timeoutMs && timeoutMs / 1_000),
    ...timeAttribute(elementField.expiration, endMs && Math.max(10, endMs - performance.now()) / 1_000),
  );
}
