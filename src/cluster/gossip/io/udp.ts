/** Sends and receives datagrams on one socket. Drops datagrams if too many wait to be sent. */
import { createSocket, type RemoteInfo, type Socket } from "node:dgram";
import { formatMemberAddress, hostPortOf } from "../address.ts";
import type { MemberAddress } from "../member.ts";
import type { TransportCounters } from "./transport.ts";

/** Maximum number of datagrams that wait to be sent. */
const sendsMax = 1_024;

/** Buffer for datagrams that arrive while the process is busy. */
const receiveBufferBytes = 1024 * 1024;

export class UdpEdge implements AsyncDisposable {
  readonly #socket: Socket;
  readonly #counters: TransportCounters;
  #sending = 0;
  #closed = false;

  private constructor(socket: Socket, counters: TransportCounters) {
    this.#socket = socket;
    this.#counters = counters;
  }

  /** Port 0 selects any free port. Rejects if the port is not available. */
  static async open(host: string, port: number, counters: TransportCounters): Promise<UdpEdge> {
    const type = host.includes(":") ? "udp6" : "udp4";
    const socket = createSocket({ type, recvBufferSize: receiveBufferBytes });
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    socket.once("error", reject);
    socket.bind(port, host, resolve);
    await promise;
    socket.off("error", reject);
    /* Errors of earlier sends, such as a port without a listener. The protocol detects unreachable members itself. */
    socket.on("error", () => counters.packetsDropped++);
    return new UdpEdge(socket, counters);
  }

  get port(): number {
    return this.#socket.address().port;
  }

  start(received: (from: MemberAddress, bytes: Uint8Array) => void): void {
    this.#socket.on("message", (bytes: Buffer, { address, port }: RemoteInfo) => {
      this.#counters.packetsReceived++;
      this.#counters.packetBytesReceived += bytes.length;
      received(formatMemberAddress(address, port), bytes);
    });
  }

  send(to: MemberAddress, bytes: Uint8Array): void {
    if (this.#closed || this.#sending >= sendsMax) {
      this.#counters.packetsDropped++;
      return;
    }
    const { host, port } = hostPortOf(to);
    this.#sending++;
    this.#socket.send(bytes, port, host, (error) => {
      this.#sending--;
      if (error !== null) this.#counters.packetsDropped++;
    });
    this.#counters.packetsSent++;
    this.#counters.packetBytesSent += bytes.length;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    await new Promise<void>((resolve) => this.#socket.close(resolve));
  }
}
