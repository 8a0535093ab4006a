/** Counts the bytes that all nodes send, including protocol headers. */
import type { StreamMessage } from "../../src/cluster/gossip/message.ts";
import { streamMessageBytes } from "../../src/cluster/gossip/size.ts";

/** IPv4 and UDP headers. */
const datagramHeaderBytes = 28;
/** Overhead of an encrypted packet: version, nonce, tag, checksum. */
const envelopeBytes = 40;
/** Three segments to open a connection and four to close it. */
const connectionBytes = 7 * 40;
/** IPv4 and TCP headers of a segment and of its acknowledgement. */
const segmentOverheadBytes = 80;
const segmentBytesMax = 1448;

export class TrafficMeter {
  datagrams = 0;
  datagramBytes = 0;
  streamBytes = 0;

  datagram(messageBytes: number): void {
    this.datagrams++;
    this.datagramBytes += messageBytes + envelopeBytes + datagramHeaderBytes;
  }

  connection(): void {
    this.streamBytes += connectionBytes;
  }

  stream(message: StreamMessage): void {
    const bytes = envelopeBytes + streamMessageBytes(message);
    this.streamBytes += bytes + Math.ceil(bytes / segmentBytesMax) * segmentOverheadBytes;
  }

  reset(): void {
    this.datagrams = 0;
    this.datagramBytes = 0;
    this.streamBytes = 0;
  }
}
