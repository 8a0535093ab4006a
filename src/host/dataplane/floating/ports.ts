/** The ports of a floating address whose connections baton keeps. The others move with the address, as without baton. */
import { type Protocol, protocols } from "../../../core/flow/flow.ts";
import { complementOf, formatInterval, includesPort, intervalsOf } from "../../../core/flow/port-range.ts";
import type { FloatingAddress } from "./layout.ts";

export function isFollowed({ ports, except }: FloatingAddress, protocol: Protocol, port: number): boolean {
  if (except !== undefined && includesPort(except, protocol, port)) return false;
  return ports === undefined || includesPort(ports, protocol, port);
}

/** Matches of nftables without the address, at most one for each protocol. A packet is left out if one matches. */
export function leftOut(
  { ports, except = [] }: FloatingAddress,
  field: "dport" | "sport",
  wanted: readonly Protocol[] = protocols,
): string[] {
  return wanted.flatMap((protocol) => {
    const unlisted = ports === undefined ? [] : complementOf(intervalsOf(ports, protocol));
    const followed = complementOf([...unlisted, ...intervalsOf(except, protocol)]);
    const elements = complementOf(followed).map(formatInterval);
    return elements.length === 0 ? [] : [`${protocol} ${field} { ${elements.join(", ")} }`];
  });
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
