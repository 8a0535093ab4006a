/**
 * Lists a set of flows once for all addresses that share it. The kernel can't list by a part of the key.
 *
 * A listing serves each address once, and only for a short time. It shows the changes that this process has made since.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import { elementKeyBytes, type SetChange, writeElementKey } from "../../host/dataplane/agent/flow-sets.ts";
import { tableName } from "../../host/dataplane/nft/names.ts";
import type { Place } from "../../host/dataplane/nft/pools.ts";
import { viewOf } from "../../host/kernel/netlink/attributes.ts";
import { NetlinkSocket, netlinkFamily } from "../../host/kernel/netlink/netlink.ts";
import { streamSetKeys } from "../../host/kernel/nftables/set-elements.ts";
import { rawAddress } from "../../host/kernel/routing/rtnetlink.ts";
import { eachInSlices } from "../../runtime/slices.ts";

const lifetimeMs = 1_000;

interface Listing {
  /** The keys of each address that it has not served yet. Both are bytes as text. */
  readonly waiting: Map<string, Set<string>>;
  readonly done: Promise<void>;
}

export const textOfKey = (key: Uint8Array): string => String.fromCharCode.apply(null, key as unknown as number[]);
export const keyOfText = (text: string): Uint8Array => Buffer.from(text, "latin1");

function* decoded(keys: Iterable<string>): Generator<Uint8Array> {
  for (const key of keys) yield keyOfText(key);
}

export class FlowListings implements Disposable {
  /** The newest one of each set. */
  readonly #listings = new Map<string, Listing>();
  readonly #closed = new AbortController();

  /**
   * The keys of one address, without that address. `members`: all addresses of the set.
   * @throws KernelError ENOENT if there is no such set
   */
  async take({ set, own }: Place, members: Iterable<IpAddress>): Promise<Iterable<Uint8Array>> {
    const prefix = textOfKey(rawAddress(own));
    const known = this.#listings.get(set);
    const { waiting, done } = known?.waiting.has(prefix) ? known : this.#begin(set, members, prefix.length);
    const keys = waiting.get(prefix) ?? new Set<string>();
    await done;
    waiting.delete(prefix);
    return decoded(keys);
  }

  /** Call it when the kernel has made the change. */
  note({ set, own, action, flows }: SetChange & Place): void {
    const keys = this.#listings.get(set)?.waiting.get(textOfKey(rawAddress(own)));
    if (keys === undefined) return;
    for (const flow of flows) {
      const key = new Uint8Array(elementKeyBytes(flow));
      writeElementKey(flow, viewOf(key), 0, key.length);
      if (action === "add") keys.add(textOfKey(key));
      else keys.delete(textOfKey(key));
    }
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new Error("the agent is stopping"));
  }

  #begin(set: string, members: Iterable<IpAddress>, ownBytes: number): Listing {
    const waiting = new Map(Array.from(members, (own) => [textOfKey(rawAddress(own)), new Set<string>()]));
    const listing = { waiting, done: this.#read(set, waiting, ownBytes) };
    const forget = (): void => void (this.#listings.get(set) === listing && this.#listings.delete(set));
    listing.done.then(() => setTimeout(forget, lifetimeMs).unref(), forget);
    this.#listings.set(set, listing);
    return listing;
  }

  async #read(set: string, waiting: Listing["waiting"], ownBytes: number): Promise<void> {
    using socket = new NetlinkSocket(netlinkFamily.netfilter);
    const take = (key: Uint8Array): void =>
      void waiting.get(textOfKey(key.subarray(0, ownBytes)))?.add(textOfKey(key.subarray(ownBytes)));
    const slices = { sliceMs: 4, itemsPerLook: 64, signal: this.#closed.signal };
    await eachInSlices(streamSetKeys(socket, tableName, set), take, slices);
  }
}
