/** Connection events as agents write them, for tests and benchmarks that need a history without connections. */
import type { ConnectionEnd } from "../../src/core/api/connection-events.ts";
import { closedText, describe, openedText } from "../../src/core/connections/event-text.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import type { Protocol } from "../../src/core/flow/flow.ts";

export interface StoredConnection {
  readonly peer: string;
  readonly openedAtMs: number;
  readonly address?: string;
  readonly instance?: string;
  readonly protocol?: Protocol;
  readonly port?: number;
  readonly peerPort?: number;
  /** Absent: it is still open. */
  readonly end?: ConnectionEnd;
  /** Twice as many go out. Absent: the kernel has not counted. */
  readonly bytesIn?: number;
}

export const storedAddress = "203.0.113.10" as IpAddress;

/** A connection lasts a second. */
export function eventTexts(connection: StoredConnection): string[] {
  const { address = storedAddress, instance = "vm-a", protocol = "tcp", port = 443, peerPort = 40_000 } = connection;
  const { peer, openedAtMs, end, bytesIn } = connection;
  const key = { address: address as IpAddress, protocol, port, peer: peer as IpAddress, peerPort };
  const described = describe(instance, { key, openedAtMs });
  const traffic = bytesIn === undefined ? undefined : { bytesIn, bytesOut: 2 * bytesIn, packetsIn: 6, packetsOut: 5 };
  return [openedText(described), ...(end ? [closedText(described, { atMs: openedAtMs + 1_000, end }, traffic)] : [])];
}
