/** An actor for both ends of connections through a host that translates them: clients, and the servers of a backend. */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { connect, createServer, isIPv6, type Socket } from "node:net";
import type { Protocol } from "../../../src/core/flow/flow.ts";
import { serveCalls } from "../kernel/actor.ts";

interface Conversation {
  say(text: string): void;
  close(): void;
  /** The last message, or how the connection has ended. */
  heard: string;
}

const conversations = new Map<string, Conversation>();
/** By the name of their server. */
const accepted = new Map<string, Conversation[]>();

function overTcp(socket: Socket): Conversation {
  const conversation = { say: (text: string) => void socket.write(`${text}\n`), close: () => socket.end(), heard: "" };
  socket.on("data", (data) => (conversation.heard = String(data).trim().split("\n").at(-1) ?? ""));
  socket.on("error", (error: NodeJS.ErrnoException) => (conversation.heard = error.code ?? error.message));
  socket.on("end", () => (conversation.heard = "closed"));
  return conversation;
}

async function overUdp(host: string, port: number): Promise<Conversation> {
  const socket = createSocket(isIPv6(host) ? "udp6" : "udp4");
  const conversation = { say: (text: string) => socket.send(text), close: () => socket.close(), heard: "" };
  socket.on("message", (data) => (conversation.heard = String(data)));
  socket.on("error", (error: NodeJS.ErrnoException) => (conversation.heard = error.code ?? error.message));
  socket.connect(port, host);
  await once(socket, "connect");
  return conversation;
}

const calls = {
  /** Answers each message with the name and the message, in both protocols. Datagrams that begin with "log" get no answer. */
  async serve(name: string, port: number, hosts: readonly string[]): Promise<void> {
    const peers = accepted.get(name) ?? [];
    accepted.set(name, peers);
    for (const host of hosts) {
      const tcp = createServer((socket) => {
        const peer = overTcp(socket);
        socket.on("data", () => peer.say(`${name} ${peer.heard}`));
        peers.push(peer);
      });
      await once(tcp.listen({ port, host, ipv6Only: true }), "listening");
      const udp = createSocket({ type: isIPv6(host) ? "udp6" : "udp4", ipv6Only: isIPv6(host) });
      const senders = new Map<string, Conversation>();
      udp.on("message", (data, from) => {
        const key = `${from.address} ${from.port}`;
        const say = (text: string) => udp.send(text, from.port, from.address);
        const peer = senders.get(key) ?? { say, close: () => undefined, heard: "" };
        if (!senders.has(key)) peers.push(peer);
        senders.set(key, peer);
        peer.heard = `udp ${data}`;
        if (!String(data).startsWith("log")) say(`${name} ${data}`);
      });
      await once(udp.bind(port, host), "listening");
    }
  },
  /** The servers send without being asked, to all peers that they have answered. */
  push(text: string): void {
    for (const [name, peers] of accepted)
      for (const peer of peers) if (!peer.heard.startsWith("udp log")) peer.say(`${name} ${text}`);
  },
  /** What each peer of a server has said last. */
  heardBy: (name: string): string[] => (accepted.get(name) ?? []).map(({ heard }) => heard),

  async open(key: string, protocol: Protocol, host: string, port: number): Promise<void> {
    conversations.set(key, protocol === "tcp" ? overTcp(connect(port, host)) : await overUdp(host, port));
  },
  say(keys: readonly string[], text: string): void {
    for (const key of keys) conversations.get(key)?.say(text);
  },
  heard: (keys: readonly string[]): Record<string, string | undefined> =>
    Object.fromEntries(keys.map((key) => [key, conversations.get(key)?.heard])),
  close(keys: readonly string[]): void {
    for (const key of keys) conversations.get(key)?.close();
  },
};

export type EndCalls = typeof calls;

serveCalls(calls);
