/** A UDP server that listens on all addresses, and a client that asks it from one port. */
import { createSocket, type RemoteInfo } from "node:dgram";
import { once } from "node:events";
import { serveCalls } from "../kernel/actor.ts";

const port = 5_399;
const socket = createSocket("udp4");

const calls = {
  async serve(): Promise<void> {
    socket.on("message", (data, peer) => socket.send(data, peer.port, peer.address));
    await once(socket.bind(port), "listening");
  },

  /** Returns the sender of each answer. */
  async ask(addresses: readonly string[]): Promise<string[]> {
    const senders: string[] = [];
    for (const address of addresses) {
      socket.send("?", port, address);
      const [, peer] = await once(socket, "message", { signal: AbortSignal.timeout(10_000) });
      senders.push((peer as RemoteInfo).address);
    }
    return senders;
  },
};

export type WildcardCalls = typeof calls;

serveCalls(calls);
