/** Distinguishes a node that reconnects from another host that uses the same name. Pure. */
import type { NodeHello } from "../../core/node/status.ts";

/**
 * True if both are the same process, or if their hosts have a network card in common. If one of them reports no card
 * with a usable link address, they can't be distinguished and count as the same host.
 */
export function isSameHost(left: NodeHello, right: NodeHello): boolean {
  if (left.boot === right.boot) return true;
  const cards = cardsOf(left);
  const others = cardsOf(right);
  return cards.length === 0 || others.length === 0 || cards.some((card) => others.includes(card));
}

/** Addresses by which an operator can find the host. */
export function describeHost({ devices, privateAddresses }: NodeHello): string {
  const own = devices.flatMap(({ addresses }) => addresses.map(({ address }) => address));
  const known =
    privateAddresses.length > 0 ? privateAddresses : own.filter((address) => !/^(127\.|::1$|fe80:)/.test(address));
  return known.length === 0 ? "another host" : `the host with ${known.join(", ")}`;
}

function cardsOf({ devices }: NodeHello): readonly string[] {
  return devices.map(({ linkAddress }) => linkAddress).filter((address) => /[1-9a-f]/i.test(address));
}
