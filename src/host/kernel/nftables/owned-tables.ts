/**
 * Tables that only this process can change, and that end with it. They have padded names, so that a saved firewall loads
 * beside them (src/host/dataplane/nft/saved-copies.ts).
 *
 * The kernel can't rename a table. So libnftables writes a draft, which is copied over netlink and then deleted.
 */

import type { IpAddress } from "../../../core/flow/address.ts";
import type { FlowTuple, SetChange } from "../../dataplane/agent/flow-sets.ts";
import { padded } from "../../dataplane/nft/saved-copies.ts";
import { KernelError } from "../kernel-error.ts";
import { attribute, nestedAttribute } from "../netlink/attributes.ts";
import { NetlinkSocket, netlinkFamily } from "../netlink/netlink.ts";
import { rawAddress } from "../routing/rtnetlink.ts";
import { nftMessage } from "./nft-message.ts";
import { Nftables } from "./nftables.ts";
import { commit, type ElementKeys, SetFull, type Transaction, transactionsOf } from "./set-changes.ts";
import { elementField, type SetElement, streamSetElements } from "./set-elements.ts";
import { elementRequests, ownedCopy, requestAbout } from "./table-copy.ts";
import { TableWatch } from "./table-watch.ts";

/** Enough for two full maps of each family in one transaction. */
const sendBufferBytes = 16 * 1024 * 1024;
const elementDataField = 2;
const draftOf = (table: string): string => `${table}_draft`;

/** The methods return why the kernel has refused a change. Nothing has changed then. */
export class OwnedTables implements Disposable {
  readonly #resources = new DisposableStack();
  readonly #drafts = this.#resources.use(new Nftables());
  readonly #owner = this.#resources.use(new NetlinkSocket(netlinkFamily.netfilter));
  #tables: readonly string[] = [];

  constructor() {
    this.#owner.setSendBuffer(sendBufferBytes);
  }

  /** Replaces all tables by those that the commands create, each with `add table … { flags owner; }`. */
  replace(commands: string): string | undefined {
    return this.#write(commands, this.#tables);
  }

  /** Adds what the commands create to the tables. The elements of their sets stay. */
  extend(commands: string): string | undefined {
    return this.#write(commands, []);
  }

  /** Changes maps of addresses, given by name. An element is a key and, unless it is deleted, a value. */
  changeMaps(
    table: string,
    action: "add" | "delete",
    maps: ReadonlyMap<string, readonly (readonly IpAddress[])[]>,
  ): string | undefined {
    const type = action === "add" ? nftMessage.newElements : nftMessage.deleteElements;
    const requests = [...maps].flatMap(([map, elements]) =>
      elementRequests(padded(table), type, map, elements.map(encodeElement)),
    );
    return refusalOf(() => this.#commit(requests));
  }

  /** Changes a set of flows. A large change may fail after a part of it. */
  changeSet<T extends FlowTuple>(table: string, change: SetChange<T>, keys: ElementKeys<T>): string | undefined {
    return refusalOf(() => {
      for (const transaction of transactionsOf([change], () => [padded(table)], keys)) this.#commit(transaction);
    });
  }

  /** @throws KernelError if there is no such set */
  elementsOf(table: string, set: string): SetElement[] {
    const elements = streamSetElements(this.#owner, padded(table), set);
    return Array.from(elements, (element) => ({ ...element, key: element.key.slice() }));
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #write(commands: string, replaced: readonly string[]): string | undefined {
    const tables = [...new Set(commands.match(/(?<=^add table )\w+ \w+/gm))];
    if (tables.length === 0) return this.#adopt([], replaced);
    const drafts = commands.replaceAll(new RegExp(`\\b(?:${tables.join("|")})\\b`, "g"), draftOf);
    const outcome = TableWatch.own(() => this.#drafts.run(drafts));
    if (!outcome.ok) return outcome.message;
    const refusal = this.#adopt(tables, replaced);
    const removals = tables.map(draftOf).map((draft) => `add table ${draft} { flags owner; }\ndelete table ${draft}\n`);
    TableWatch.own(() => this.#drafts.apply(removals.join("")));
    return refusal;
  }

  #adopt(tables: readonly string[], replaced: readonly string[]): string | undefined {
    return refusalOf(() => {
      const copies = tables.map((table) => ownedCopy(this.#owner, draftOf(table), padded(table)));
      this.#commit([...replaced.map((table) => requestAbout(padded(table), nftMessage.deleteTable)), ...copies.flat()]);
      const kept = this.#tables.filter((table) => !replaced.includes(table));
      this.#tables = [...new Set([...kept, ...tables.filter((_, index) => copies[index]?.length !== 0)])];
    });
  }

  #commit(transaction: Transaction): void {
    if (transaction.length > 0) TableWatch.own(() => commit(this.#owner, transaction, "write a table with an owner"));
  }
}

function encodeElement(addresses: readonly IpAddress[]): Uint8Array {
  const parts = addresses.map((address, index) =>
    nestedAttribute(
      index === 0 ? elementField.key : elementDataField,
      attribute(elementField.value, rawAddress(address)),
    ),
  );
  return nestedAttribute(elementField.element, ...parts);
}

export function refusalOf(request: () => void): string | undefined {
  try {
    request();
    return undefined;
  } catch (error) {
    if (error instanceof KernelError || error instanceof SetFull) return error.message;
    throw error;
  }
}
