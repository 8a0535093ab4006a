/** The network that a gossip node needs. Implemented by UDP and TCP sockets, and in memory for tests. */
import type { MemberAddress } from "../member.ts";

export interface TransportHandlers {
  packet(from: MemberAddress, bytes: Uint8Array): void;
  /** Receives a frame on a stream that `from` opened. The result is sent back on it. */
  frame(from: MemberAddress, bytes: Uint8Array): Uint8Array | undefined;
}

export interface TransportCounters {
  packetsSent: number;
  packetBytesSent: number;
  packetsReceived: number;
  packetBytesReceived: number;
  /** Packets that were not sent, because too many were waiting or the system refused them. */
  packetsDropped: number;
  streamsOpened: number;
  streamsAccepted: number;
  streamsFailed: number;
  streamBytesSent: number;
  streamBytesReceived: number;
  /** Streams beyond the maximum number of open ones. */
  streamsRefused: number;
}

export interface Transport extends AsyncDisposable {
  readonly address: MemberAddress;
  readonly counters: Readonly<TransportCounters>;
  /** Starts receiving, until the transport is disposed. Call it once. */
  start(handlers: TransportHandlers): void;
  /** Best effort: never waits, never throws. */
  send(to: MemberAddress, bytes: Uint8Array): void;
  /** Sends a frame, passes the answer to `answered`, and sends what that returns. Rejects if a step fails. */
  dial(
    to: MemberAddress,
    frame: Uint8Array,
    timeoutMs: number,
    answered: (reply: Uint8Array) => Uint8Array | undefined,
  ): Promise<void>;
}

/** Maximum payload of a received packet. Larger ones are refused. */
export const datagramBytesMax = 1_500;

/** Maximum size of a frame, before and after unpacking: 16,384 members of 512 bytes each. */
export const frameBytesMax = 8 * 1024 * 1024;

export function noTraffic(): TransportCounters {
  return {
    packetsSent: 0,
    packetBytesSent: 0,
    packetsReceived: 0,
    packetBytesReceived: 0,
    packetsDropped: 0,
    streamsOpened: 0,
    streamsAccepted: 0,
    streamsFailed: 0,
    streamBytesSent: 0,
    streamBytesReceived: 0,
    streamsRefused: 0,
  };
}
