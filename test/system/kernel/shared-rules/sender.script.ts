/** An actor that sends segments of TCP connections: once, or as fast as it can. */
import { setImmediate } from "node:timers/promises";
import { buildTcpPacket, type TcpPacket, tcpFlags } from "../../../../src/host/dataplane/packets/packet.ts";
import { RawIpSocket } from "../../../../src/host/kernel/sockets/raw-socket.ts";
import { serveCalls } from "../actor.ts";

export type Ends = Pick<TcpPacket, "source" | "sourcePort" | "destination" | "destinationPort">;

const socket = new RawIpSocket();
const batchPackets = 50;
let isFlooding = false;

/** Returns how often it has sent each segment. */
async function sendWhile(all: readonly Ends[], times: number, goesOn: () => boolean): Promise<number> {
  const segment = { sequence: 1, acknowledgement: 1, flags: tcpFlags.ack, payload: new Uint8Array() };
  const packets = all.map((ends) => [buildTcpPacket({ ...ends, ...segment }), ends.destination] as const);
  let sent = 0;
  do {
    for (let time = 0; time < times; time++) for (const [packet, to] of packets) socket.send(packet, to);
    sent += times;
    await setImmediate();
  } while (goesOn());
  return sent;
}

const calls = {
  send: (all: readonly Ends[]) => sendWhile(all, 1, () => false),
  /** Returns after {@link calls.stop}. */
  flood(all: readonly Ends[]) {
    isFlooding = true;
    return sendWhile(all, batchPackets, () => isFlooding);
  },
  stop() {
    isFlooding = false;
  },
};

export type SenderCalls = typeof calls;

serveCalls(calls);
