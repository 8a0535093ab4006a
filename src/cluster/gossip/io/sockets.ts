/** UDP and TCP on one port: the {@link Transport} for real networks. */
import { formatMemberAddress } from "../address.ts";
import type { MemberAddress } from "../member.ts";
import { TcpEdge } from "./tcp.ts";
import { noTraffic, type Transport, type TransportHandlers } from "./transport.ts";
import { UdpEdge } from "./udp.ts";

/** Maximum number of free UDP ports that are tried until one is free for TCP too. */
const portTries = 10;

export interface SocketOptions {
  readonly host: string;
  /** 0 selects a port that is free for both UDP and TCP. */
  readonly port: number;
}

/** Rejects if the port is not available. */
export async function openSockets({ host, port }: SocketOptions): Promise<Transport> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await openBoth(host, port);
    } catch (error) {
      if (port !== 0 || attempt === portTries) throw error;
    }
  }
}

async function openBoth(host: string, port: number): Promise<Transport> {
  const counters = noTraffic();
  const udp = await UdpEdge.open(host, port, counters);
  try {
    const tcp = await TcpEdge.open(host, udp.port, counters);
    const address: MemberAddress = formatMemberAddress(host, udp.port);
    return {
      address,
      counters,
      start: (handlers: TransportHandlers) => {
        udp.start((from, bytes) => handlers.packet(from, bytes));
        tcp.start((from, frame) => handlers.frame(from, frame));
      },
      send: (to, bytes) => udp.send(to, bytes),
      dial: (to, frame, timeoutMs, answered) => tcp.dial(to, frame, timeoutMs, answered),
      [Symbol.asyncDispose]: async () => {
        await Promise.all([udp[Symbol.asyncDispose](), tcp[Symbol.asyncDispose]()]);
      },
    };
  } catch (error) {
    await udp[Symbol.asyncDispose]();
    throw error;
  }
}
