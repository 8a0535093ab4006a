/** Servers and clients in this process. The servers note what arrives, so a datagram counts even if no answer can return. */
import { randomUUID } from "node:crypto";
import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { EventEmitter, once } from "node:events";
import { createServer, isIP } from "node:net";
import { within } from "../../bench/cost/system-calls.ts";
import { Connection, type Target } from "../../comparison/sockets.ts";

/** Long enough for TCP to repeat its SYN. */
const patienceMs = 1_300;
const repeatMs = 150;
/** A port of the kernel's choice may be that of a flow which an earlier firewall has accepted. */
let nextUdpPort = 10_000;

/** Node.js opens a socket when the look-up ends. This look-up ends at once, while the thread is in the namespace. */
export function bindUdp(namespace: string, family: number, address?: string, port = 0): UdpSocket {
  const socket = createSocket({
    type: family === 4 ? "udp4" : "udp6",
    lookup: (name, _, done) => done(null, name, family),
  });
  return within(namespace, () => socket.bind({ port, exclusive: true, ...(address && { address }) }));
}

export class Servers implements Disposable {
  readonly #arrivals = new EventEmitter().setMaxListeners(0);
  readonly #sockets = new DisposableStack();

  /** Answers each line and each datagram with `name`. @param udpAddress the source of the answers, if it matters */
  listen(namespace: string, name: string, port: number, udpAddress = "::"): void {
    const tcp = createServer((socket) => {
      this.#sockets.defer(() => socket.destroy());
      socket.on("error", () => socket.destroy());
      socket.on("data", (line) => {
        this.#arrivals.emit(`text ${String(line).trim()}`);
        socket.write(`${name}\n`);
      });
    });
    within(namespace, () => tcp.listen({ port, exclusive: true }));
    this.#sockets.defer(() => tcp.close());
    const udp = bindUdp(namespace, isIP(udpAddress), udpAddress, port);
    this.#sockets.defer(() => udp.close());
    udp.on("message", (text, client) => {
      this.#arrivals.emit(`text ${text}`);
      udp.send(name, client.port, client.address, () => undefined);
    });
  }

  /** Whether a new connection or flow reaches one of the servers. */
  async isReached(protocol: "tcp" | "udp", target: Target): Promise<boolean> {
    if (protocol === "udp") {
      await using socket = bindUdp(target.namespace, isIP(target.address), target.source, nextUdpPort++);
      return await this.receives((text) => socket.send(text, target.port, target.address, () => undefined));
    }
    using connection = new Connection(target, {});
    return await Promise.race([connection.connected(), endOfPatience()]);
  }

  /** Whether a server gets the text that `send` sends. It is called several times, and may wrap the text in other headers. */
  async receives(send: (text: string) => void): Promise<boolean> {
    const text = randomUUID();
    const arrival = once(this.#arrivals, `text ${text}`).then(() => true);
    send(text);
    using _repetitions = setInterval(send, repeatMs, text);
    return await Promise.race([arrival, endOfPatience()]);
  }

  [Symbol.dispose](): void {
    this.#sockets.dispose();
  }
}

/** Counts turns of the event loop, so a delay of this process does not shorten the time in which it reads. */
async function endOfPatience(): Promise<false> {
  const turns = 10;
  for (let turn = 0; turn < turns; turn++) await new Promise((resolve) => setTimeout(resolve, patienceMs / turns));
  return false;
}
