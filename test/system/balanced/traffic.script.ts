/** Echo servers and their clients. A UDP server names itself and the source that it sees, so a client notices that its flow has changed nodes. */
import { randomBytes } from "node:crypto";
import { createSocket } from "node:dgram";
import { on, once } from "node:events";
import { connect, createServer, isIPv6 } from "node:net";
import { servicePort } from "../../support/kubernetes-objects.ts";
import { serveCalls } from "../kernel/actor.ts";

export type Outcome = "ok" | "reset" | "moved" | "silent" | "garbled";
export interface FlowOptions {
  readonly protocols?: readonly ("tcp" | "udp")[];
  readonly bytes?: number;
  readonly waitMs?: number;
}

interface Flow {
  readonly protocol: "tcp" | "udp";
  echo(data: Buffer, signal: AbortSignal): Promise<Outcome>;
  close(signal: AbortSignal): Promise<unknown>;
}

const nameBytes = 48;
const groups = new Map<string, Flow[]>();
const udpSocket = (address: string) =>
  createSocket({ type: isIPv6(address) ? "udp6" : "udp4", recvBufferSize: 1 << 20 });

function tcpFlow(host: string): Flow {
  const socket = connect({ host, port: servicePort, noDelay: true }).on("error", () => undefined);
  return {
    protocol: "tcp",
    async echo(data, signal) {
      if (socket.destroyed) return "reset";
      socket.write(data);
      let received = Buffer.alloc(0);
      for await (const [piece] of on(socket, "data", { signal })) {
        received = Buffer.concat([received, piece]);
        if (received.length >= data.length) break;
      }
      return received.equals(data) ? "ok" : "garbled";
    },
    close: (signal) => once(socket.end(), "end", { signal }),
  };
}

function udpFlow(host: string): Flow {
  const socket = udpSocket(host);
  let first: string | undefined;
  return {
    protocol: "udp",
    async echo(data, signal) {
      socket.send(data, servicePort, host);
      const [reply] = (await once(socket, "message", { signal })) as [Buffer];
      const name = reply.toString("latin1", 0, nameBytes);
      first ??= name;
      if (!reply.subarray(nameBytes).equals(data.subarray(nameBytes))) return "garbled";
      return name === first ? "ok" : "moved";
    },
    close: async () => socket.close(),
  };
}

/** Counts the outcomes: { "tcp ok": 4 }. */
async function tally(
  group: string,
  { protocols, waitMs = 20_000 }: FlowOptions,
  work: (flow: Flow, signal: AbortSignal) => Promise<Outcome>,
): Promise<Record<string, number>> {
  const counts: Record<string, number> = {};
  const flows = (groups.get(group) ?? []).filter(({ protocol }) => protocols?.includes(protocol) ?? true);
  await Promise.all(
    flows.map(async (flow) => {
      const signal = AbortSignal.timeout(waitMs);
      const key = `${flow.protocol} ${await work(flow, signal).catch(() => (signal.aborted ? "silent" : "reset"))}`;
      counts[key] = (counts[key] ?? 0) + 1;
    }),
  );
  return counts;
}

const echo = (group: string, options: FlowOptions = {}) =>
  tally(group, options, (flow, signal) => flow.echo(randomBytes(options.bytes ?? 100), signal));

const calls = {
  async serve(addresses: readonly string[]) {
    await once(
      createServer((socket) => socket.on("error", () => undefined).pipe(socket)).listen(servicePort),
      "listening",
    );
    for (const address of addresses) {
      const socket = udpSocket(address).on("message", (data, from) => {
        data.write(`${process.pid} ${from.address} ${from.port}`.padEnd(nameBytes));
        socket.send(data, from.port, from.address);
      });
      await once(socket.bind(servicePort, address), "listening");
    }
  },
  /** Opens so many flows of each protocol to each address. A datagram is sent only once. */
  open(group: string, addresses: readonly string[], count: number, options: FlowOptions = {}) {
    const hosts = addresses.flatMap((address) => Array.from({ length: count }, () => address));
    groups.set(
      group,
      (options.protocols ?? ["tcp", "udp"]).flatMap((protocol) => hosts.map(protocol === "tcp" ? tcpFlow : udpFlow)),
    );
    return echo(group, options);
  },
  echo,
  close: (group: string) => tally(group, {}, (flow, signal) => flow.close(signal).then(() => "ok")),
  get: async (url: string) => await (await fetch(url)).text(),
};
export type TrafficCalls = typeof calls;
serveCalls(calls);
