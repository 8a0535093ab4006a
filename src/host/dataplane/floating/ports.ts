/** The ports of a floating address whose connections baton keeps. The others move with the address, as without baton. */
import { type Protocol, protocols } from "../../../core/flow/flow.ts";
import { complementOf, formatInterval, includesPort, intervalsOf } from "../../../core/flow/port-range.ts";
import { oneOf } from "../nft/one-of.ts";
import type { FloatingAddress } from "./layout.ts";

export function isFollowed({ ports, except }: FloatingAddress, protocol: Protocol, port: number): boolean {
  if (except !== undefined && includesPort(except, protocol, port)) return false;
  return ports === undefined || includesPort(ports, protocol, port);
}

/** With more different lists of ports, one look-up of both address and port is faster than a rule for each list. */
const listsMax = 4;

/**
 * Matches of nftables for the packets that are left out. No packet meets two, and their number does not grow with that of the
 * addresses (invariant Z41).
 * @param end the field with the floating address
 */
export function leftOut(
  addresses: readonly FloatingAddress[],
  end: string,
  field: "dport" | "sport",
  wanted: readonly Protocol[] = protocols,
): string[] {
  return wanted.flatMap((protocol) => {
    const entries = addresses
      .map((entry) => ({ address: entry.address, intervals: leftOutIntervals(entry, protocol) }))
      .filter(({ intervals }) => intervals.length > 0);
    const lists = [...Map.groupBy(entries, ({ intervals }) => intervals.join(", "))];
    const port = `${protocol} ${field}`;
    if (lists.length <= listsMax)
      return lists.map(([list, own]) => `${end} ${oneOf(own.map(({ address }) => address))} ${port} { ${list} }`);
    const pairs = entries.flatMap(({ address, intervals }) => intervals.map((interval) => `${address} . ${interval}`));
    return `${end} . ${port} { ${pairs.join(", ")} }`;
  });
}

function leftOutIntervals({ ports, except = [] }: FloatingAddress, protocol: Protocol): string[] {
  const unlisted = ports === undefined ? [] : complementOf(intervalsOf(ports, protocol));
  const followed = complementOf([...unlisted, ...intervalsOf(except, protocol)]);
  return complementOf(followed).map(formatInterval);
}

/** Like {@link isFollowed}, for many connections. */
export function followedPorts(entry: FloatingAddress, protocol: Protocol): (port: number) => boolean {
  if (entry.ports === undefined && entry.except === undefined) return () => true;
  const known = new Map<number, boolean>();
  return (port) => {
    if (!known.has(port)) known.set(port, isFollowed(entry, protocol, port));
    return known.get(port) === true;
  };
}
