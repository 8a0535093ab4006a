/** What a shard knows of one sender: which of its boots are valid, and the last sequence of each. */
import type { IpAddress } from "../core/flow/address.ts";
import type { Forward } from "../core/flow/events.ts";
import type { AddressPlace } from "../core/flow/layout.ts";

export interface Sender {
  readonly instance: string;
  /** Boots whose messages are applied, oldest first. */
  boots: { readonly boot: string; sequence: bigint }[];
  /** Boots whose messages are dropped, oldest first. */
  replaced: string[];
  /** Messages were lost after the last snapshot of all of its flows. */
  broken: boolean;
  /** The snapshot in progress. */
  snapshot?: {
    readonly id: bigint;
    readonly boot: string;
    /** Stream sequence of its first message. */
    readonly begunAt: bigint;
    /** Addresses whose flows it replaces; empty: all addresses. */
    readonly addresses: readonly IpAddress[];
    /** Which flows of these addresses it covers. Of an address that is not listed, it covers all flows. */
    readonly places: readonly AddressPlace[];
    /** Number of flows in the pages received so far. */
    flows: number;
  };
  /** Owners whose flows it forwards. */
  forwards?: readonly Forward[];
}

/** More than one boot is valid only between a restart and the first snapshot of the new boot. */
const bootsMax = 4;
const replacedMax = 8;

export function newSender(instance: string): Sender {
  return { instance, boots: [], replaced: [], broken: false };
}

/**
 * "gap": earlier messages are missing. The message is applied all the same, but a snapshot in progress is discarded.
 */
export function trackSequence(sender: Sender, boot: string, sequence: bigint): "apply" | "gap" | "drop" {
  if (sender.replaced.includes(boot)) return "drop";
  let known = sender.boots.find((it) => it.boot === boot);
  if (known === undefined) {
    known = { boot, sequence: 0n };
    sender.boots.push(known);
    if (sender.boots.length > bootsMax) noteReplaced(sender, sender.boots.splice(0, 1));
  }
  if (sequence <= known.sequence) return "drop";
  const gap = sequence > known.sequence + 1n;
  known.sequence = sequence;
  if (gap) delete sender.snapshot;
  return gap ? "gap" : "apply";
}

/** Returns true if there were other boots. */
export function replaceOtherBoots(sender: Sender, boot: string): boolean {
  const others = sender.boots.filter((it) => it.boot !== boot);
  sender.boots = sender.boots.filter((it) => it.boot === boot);
  noteReplaced(sender, others);
  return others.length > 0;
}

export function replaceAllBoots(sender: Sender): void {
  noteReplaced(sender, sender.boots.splice(0));
  delete sender.snapshot;
}

function noteReplaced(sender: Sender, boots: readonly { readonly boot: string }[]): void {
  sender.replaced = [...sender.replaced, ...boots.map(({ boot }) => boot)].slice(-replacedMax);
}
