/** The side of a tunnel that runs in the test's process. It listens at ports of the loopback address. */
import { createSocket, type RemoteInfo } from "node:dgram";
import { EventEmitter, once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { setImmediate } from "node:timers/promises";
import type { ForwardedPort } from "../types.ts";
import { joinSocket, socketOptions } from "./tcp-flow.ts";
import type { Destination, Flow, Tunnel } from "./tunnel.ts";

const host = "127.0.0.1";
/** For each port. A further client ends the flow that has sent nothing for the longest time. */
const udpClientsMax = 1_000;

export class LocalPorts implements Disposable {
  readonly #tunnel: Tunnel;
  readonly #resources = new DisposableStack();
  /** Clients whose connection the relay has not opened yet. */
  readonly #opening = new Set<Socket>();
  readonly #progress = new EventEmitter().setMaxListeners(0);

  /** Takes over `tunnel`. */
  constructor(tunnel: Tunnel) {
    this.#tunnel = this.#resources.use(tunnel);
  }

  async forward(to: Destination): Promise<ForwardedPort> {
    using resources = new DisposableStack();
    const port = await (to.protocol === "tcp" ? this.#listenTcp(to, resources) : this.#listenUdp(to, resources));
    if (this.#resources.disposed) throw new Error("the cluster has stopped");
    const kept = this.#resources.use(resources.move());
    const close = (): void => kept.dispose();
    return { host, port, close, [Symbol.dispose]: close };
  }

  /** A client's `connect` succeeds before the relay's. This waits until the relay has caught up with the present clients. */
  async untilOpened(signal: AbortSignal): Promise<void> {
    // Node.js accepts one connection in each turn of its event loop.
    const present = new Set<Socket>();
    for (let known = -1; known < present.size;) {
      known = present.size;
      await setImmediate();
      await setImmediate(undefined, { signal });
      for (const socket of this.#opening) present.add(socket);
    }
    for (const socket of present) while (this.#opening.has(socket)) await once(this.#progress, "opened", { signal });
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  async #listenTcp(to: Destination, resources: DisposableStack): Promise<number> {
    const sockets = new Set<Socket>();
    const server = createServer(socketOptions, (socket) => {
      sockets.add(socket.on("close", () => sockets.delete(socket)));
      this.#carry(socket, to);
    });
    await once(server.listen(0, host), "listening");
    resources.defer(() => {
      server.close();
      // A reset would be an unhandled error in a client that the test has left open.
      for (const socket of sockets) socket.destroy();
    });
    return (server.address() as AddressInfo).port;
  }

  #carry(socket: Socket, to: Destination): void {
    const opened = (): void => {
      if (this.#opening.delete(socket)) this.#progress.emit("opened");
    };
    this.#opening.add(socket.on("close", opened));
    this.#tunnel.open(to, (flow) => {
      const receive = joinSocket(socket, flow);
      return (message) => (message.type === "connected" ? opened() : receive(message));
    });
  }

  async #listenUdp(to: Destination, resources: DisposableStack): Promise<number> {
    const flows = new Map<number, Flow>();
    const end = (port: number): void => {
      flows.get(port)?.send({ type: "reset" });
      flows.get(port)?.release();
      flows.delete(port);
    };
    const open = ({ address, port }: RemoteInfo): Flow =>
      this.#tunnel.open(to, () => (message) => {
        if (message.type === "data") socket.send(Buffer.from(message.base64, "base64"), port, address, () => {});
      });
    const socket = createSocket("udp4", (datagram, client) => {
      const flow = flows.get(client.port) ?? open(client);
      flows.delete(client.port);
      const [oldest = 0] = flows.set(client.port, flow).keys();
      if (flows.size > udpClientsMax) end(oldest);
      flow.sendDatagram(datagram);
    });
    await once(socket.bind(0, host), "listening");
    resources.defer(() => {
      for (const port of flows.keys()) end(port);
      socket.close();
    });
    return socket.address().port;
  }
}
