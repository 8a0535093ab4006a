/** The side of a tunnel that runs on a host of the cluster. It opens a socket for each flow. */
import { createSocket } from "node:dgram";
import { connect } from "node:net";
import type { Readable, Writable } from "node:stream";
import { joinSocket, socketOptions } from "./tcp-flow.ts";
import { type Destination, type Flow, type Receiver, Tunnel } from "./tunnel.ts";

/** The relay's first output. */
export const relayGreeting = "ready\n";

export function serveRelay(input: Readable, output: Writable): Tunnel {
  return new Tunnel(input, output, (flow, to) => openers[to.protocol](flow, to));
}

const openers: Readonly<Record<Destination["protocol"], (flow: Flow, to: Destination) => Receiver>> = {
  tcp: (flow, { address, port }) => {
    const socket = connect({ host: address, port, ...socketOptions }, () => flow.send({ type: "connected" }));
    return joinSocket(socket, flow);
  },
  udp: (flow, { address, port }) => {
    const socket = createSocket("udp4", (datagram, from) => {
      if (from.address === address && from.port === port) flow.sendDatagram(datagram);
    });
    // A datagram that can't be sent is lost.
    socket.on("error", () => {});
    return (message) => {
      if (message.type === "data") socket.send(Buffer.from(message.base64, "base64"), port, address);
      if (message.type !== "reset") return;
      flow.release();
      socket.close();
    };
  },
};
