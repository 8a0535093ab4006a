/** The traffic that the meter sends. One thread has both ends of each flow. */
import { endpoint } from "../../support/blocking-sockets.ts";
import * as call from "./system-calls.ts";

/** A way from a client to a server. */
export interface Path {
  readonly name: string;
  /** Network namespaces. */
  readonly client: string;
  readonly server: string;
  /** The address that the client sends to. */
  readonly address: string;
  /** The address that the server binds, if a gateway translates the other one. */
  readonly private?: string;
  /** The server takes this port for lasting flows, and the next one for new flows. */
  readonly port?: number;
}

export const defaultPort = 5_000;
const smallBytes = 64;
const bulkBytes = 65_536;
/** Datagrams in one system call. */
const burst = 32;
const buffer = new Uint8Array(bulkBytes);

interface Ends {
  readonly client: number;
  readonly server: number;
}

/** A TCP connection, a UDP flow, and servers for new ones. The UDP servers are not connected, like most real ones. */
export class Sockets {
  readonly path: Path;
  readonly tcp: Ends;
  readonly udp: Ends;
  readonly #forNew: { readonly at: Uint8Array; readonly tcp: number; readonly udp: number };
  readonly #plain = call.messages(burst, smallBytes);
  readonly #toClient: BigUint64Array;
  readonly #sender: Uint8Array;
  readonly #senderBytes: Uint32Array;

  constructor(path: Path) {
    const { address, private: bound = address, port = defaultPort } = path;
    const at = endpoint(address, port);
    const [forLasting, forNew] = [endpoint(bound, port), endpoint(bound, port + 1)];
    this.path = path;
    this.#sender = new Uint8Array(at.length);
    this.#senderBytes = Uint32Array.of(at.length);
    call.enter(path.server);
    const [listener, server] = [serve("tcp", forLasting), serve("udp", forLasting)];
    this.#forNew = { at: endpoint(address, port + 1), tcp: serve("tcp", forNew), udp: serve("udp", forNew) };
    call.enter(path.client);
    this.tcp = { client: connected(call.openLasting("tcp", at), at), server: call.accept(listener, null, null) };
    this.udp = { client: connected(call.openLasting("udp", at), at), server };
    this.#ask(this.udp);
    this.#toClient = call.messages(burst, smallBytes, this.#sender);
  }

  datagrams(to: keyof Ends): void {
    if (to === "server") call.sendMany(this.udp.client, this.#plain, burst, 0);
    else call.sendMany(this.udp.server, this.#toClient, burst, 0);
    if (call.receiveMany(this.udp[to], this.#plain, burst, 0, null) < burst)
      throw new Error(`datagrams were lost on the path ${this.path.name}`);
  }

  request(protocol: "tcp" | "udp"): void {
    if (protocol === "tcp") exchange(this.tcp);
    else this.#ask(this.udp);
  }

  newConnection(): void {
    const { at, tcp } = this.#forNew;
    const ends = { client: connected(call.open("tcp", at), at), server: call.accept(tcp, null, null) };
    exchange(ends);
    call.close(ends.server);
    call.close(ends.client);
  }

  newFlow(): void {
    const { at, udp } = this.#forNew;
    const client = connected(call.openLasting("udp", at), at);
    this.#ask({ client, server: udp });
    call.close(client);
  }

  #ask({ client, server }: Ends): void {
    call.send(client, buffer, smallBytes, 0);
    call.receiveFrom(server, buffer, smallBytes, 0, this.#sender, this.#senderBytes);
    call.sendTo(server, buffer, smallBytes, 0, this.#sender, this.#sender.length);
    call.receive(client, buffer, smallBytes, 0);
  }
}

interface Load {
  readonly title: string;
  /** Calls of `step` in a turn, which takes a few milliseconds. */
  readonly steps: number;
  /** Operations in one step. */
  readonly operations: number;
  readonly step: (sockets: Sockets) => void;
}

const ofBursts = { steps: 16, operations: burst };
const single = (steps: number) => ({ steps, operations: 1 });

export const loads = {
  udpIn: { title: "UDP, 64 bytes to the server", ...ofBursts, step: (sockets) => sockets.datagrams("server") },
  udpOut: { title: "UDP, 64 bytes to the client", ...ofBursts, step: (sockets) => sockets.datagrams("client") },
  tcpEcho: { title: "TCP, 64 bytes there and back", ...single(200), step: ({ tcp }) => exchange(tcp) },
  tcpIn: { title: "TCP, 64 KiB to the server", ...single(100), step: ({ tcp }) => transfer(tcp.client, tcp.server) },
  tcpOut: { title: "TCP, 64 KiB to the client", ...single(100), step: ({ tcp }) => transfer(tcp.server, tcp.client) },
  tcpNew: { title: "new TCP connection with one request", ...single(30), step: (sockets) => sockets.newConnection() },
  udpNew: { title: "new UDP flow with one request", ...single(30), step: (sockets) => sockets.newFlow() },
} as const satisfies Record<string, Load>;

export type LoadName = keyof typeof loads;

function serve(protocol: "tcp" | "udp", at: Uint8Array): number {
  const fd = call.openLasting(protocol, at);
  call.bind(fd, at, at.length);
  if (protocol === "tcp") call.listen(fd, 16);
  return fd;
}

function connected(fd: number, to: Uint8Array): number {
  call.connect(fd, to, to.length);
  return fd;
}

function exchange({ client, server }: Ends): void {
  call.send(client, buffer, smallBytes, 0);
  call.receive(server, buffer, smallBytes, 0);
  call.send(server, buffer, smallBytes, 0);
  call.receive(client, buffer, smallBytes, 0);
}

/** The receiver discards the data in the kernel, because copying it would hide the cost of the path. */
function transfer(from: number, to: number): void {
  for (let sent = 0, received = 0; received < bulkBytes;) {
    if (sent === received) sent += call.send(from, buffer, bulkBytes - sent, call.flags.dontWait);
    received += call.receive(to, buffer, bulkBytes, call.flags.discard);
  }
}
