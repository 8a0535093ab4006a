/** Sends one keep-alive packet on each of this host's chosen TCP connections. Neither application notices it. */
import { randomInt } from "node:crypto";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Clock } from "../../runtime/clock.ts";
import {
  awaitAnswers,
  keepAliveTable,
  type ProbedEnd,
  probeFor,
  removeKeepAliveTable,
  removeKeepAliveTables,
} from "../dataplane/nft/keep-alive-table.ts";
import { buildTcpPacket, keepAliveFrom, parseTcpPacket } from "../dataplane/packets/packet.ts";
import { Nftables } from "../kernel/nftables/nftables.ts";
import { TableWatch } from "../kernel/nftables/table-watch.ts";
import { RawIpSocket } from "../kernel/sockets/raw-socket.ts";
import { subscribeToFreeGroup } from "./free-group.ts";
import type { TcpConnections } from "./open-connections.ts";

/** At most 2,000 connections a second. */
const batch = { connections: 200, pauseMs: 100 } as const;

/** @throws KernelError, or Error with nft's message */
export async function sendKeepAlives(
  own: IpAddress,
  connections: TcpConnections,
  context: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<void> {
  const ends = endsOf(own, connections);
  if (ends.length === 0) return;
  const failed = new AbortController();
  const signal = AbortSignal.any([context.signal, failed.signal]);
  await using resources = new AsyncDisposableStack();
  const raw = resources.use(new RawIpSocket());
  const onAnswer = (answer: Uint8Array): void => {
    const [packet, peer] = [keepAliveFrom(answer), parseTcpPacket(answer)?.destination];
    if (packet !== undefined && peer !== undefined) raw.send(packet, peer);
  };
  const group = await subscribeToFreeGroup(
    "send keep-alive packets",
    onAnswer,
    (error) => failed.abort(error),
    resources,
  );
  const round = { own, group, tag: randomInt(2 ** 32) };
  const nftables = resources.use(new Nftables());
  const apply = (commands: string): void => void TableWatch.own(() => nftables.apply(commands));
  apply(keepAliveTable(round));
  resources.defer(() => void TableWatch.own(() => nftables.run(removeKeepAliveTable(round))));
  for (let start = 0; start < ends.length; start += batch.connections) {
    signal.throwIfAborted();
    const some = ends.slice(start, start + batch.connections);
    apply(awaitAnswers(round, some));
    for (const probe of some.map((end) => probeFor(round, end))) raw.send(buildTcpPacket(probe), probe.destination);
    await context.clock.sleep(batch.pauseMs, signal);
  }
  // After a pause of this process, the timer fires before the last answers are read.
  await context.clock.sleep(batch.pauseMs, signal);
}

/** Removes the tables that a killed process or a saved firewall has left. They do no harm, so a failure is ignored. */
export function removeLeftKeepAlives(): void {
  using nftables = new Nftables();
  const listing = nftables.run("list chains");
  const commands = listing.ok ? removeKeepAliveTables(listing.output) : "";
  if (commands !== "") TableWatch.own(() => nftables.run(commands));
}

function endsOf(own: IpAddress, { sockets, translated }: TcpConnections): ProbedEnd[] {
  const first = randomInt(2 ** 32);
  return [
    ...sockets.map(({ local, localPort, remote, remotePort }) => ({
      tuple: { source: local, sourcePort: localPort, destination: remote, destinationPort: remotePort },
      isSocket: true,
    })),
    ...translated.map(({ original, reply }) => ({
      tuple: original.destination === own ? reply : original,
      isSocket: false,
    })),
  ].map((end, index) => ({ ...end, sequence: (first + index) >>> 0 }));
}
