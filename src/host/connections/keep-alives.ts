/** Sends one keep-alive packet on each of this host's chosen TCP connections. Neither application notices it. */
import { randomInt } from "node:crypto";
import { type AddressFamily, familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Account } from "../../runtime/processor-budget.ts";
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
import type { TcpSocket } from "../kernel/sockets/sock-diag-codec.ts";
import { subscribeToFreeGroup } from "./free-group.ts";
import type { TcpConnections } from "./open-connections.ts";

/** At most 2,000 connections a second. */
const batch = { connections: 200, pauseMs: 100 } as const;

export interface ProbedConnections extends Pick<TcpConnections, "translated"> {
  /** Read one batch at a time. */
  readonly sockets: Iterable<TcpSocket> | AsyncIterable<TcpSocket>;
}

interface KeepAliveContext {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly account?: Account | undefined;
}

/** The connections of each private address. */
type Probed = readonly [own: IpAddress, connections: ProbedConnections];

/** @throws KernelError, or Error with nft's message */
export function sendKeepAlives(
  own: IpAddress,
  connections: ProbedConnections,
  context: KeepAliveContext,
): Promise<void> {
  return sendKeepAlivesOf(familyOf(own), [[own, connections]], context);
}

/** The addresses share one table, and their batches. @throws KernelError, or Error with nft's message */
export async function sendKeepAlivesOf(
  family: AddressFamily,
  addresses: Iterable<Probed> | AsyncIterable<Probed>,
  context: KeepAliveContext,
): Promise<void> {
  const { clock, account } = context;
  await using resources = new AsyncDisposableStack();
  const batches = batchesOf(endsOf(addresses));
  resources.defer(async () => void (await batches.return()));
  const nextBatch = async (): Promise<ProbedEnd[] | undefined> => {
    const waitMs = account?.waitMs() ?? 0;
    if (waitMs > 0) await clock.sleep(waitMs, context.signal);
    using _cost = account?.measure();
    return (await batches.next()).value ?? undefined;
  };
  let some = await nextBatch();
  if (some === undefined) return;
  const failed = new AbortController();
  const signal = AbortSignal.any([context.signal, failed.signal]);
  const raw = resources.use(new RawIpSocket());
  const onAnswer = (answer: Uint8Array): void => {
    const packet = keepAliveFrom(answer);
    const peer = parseTcpPacket(answer)?.destination;
    if (packet !== undefined && peer !== undefined) raw.send(packet, peer);
  };
  const group = await subscribeToFreeGroup(
    "send keep-alive packets",
    onAnswer,
    (error) => failed.abort(error),
    resources,
  );
  const round = { family, group, tag: randomInt(2 ** 32) };
  const nftables = resources.use(new Nftables());
  const apply = (commands: string): void => void TableWatch.own(() => nftables.apply(commands));
  apply(keepAliveTable(round));
  resources.defer(() => void TableWatch.own(() => nftables.run(removeKeepAliveTable(round))));
  for (; some !== undefined; some = await nextBatch()) {
    signal.throwIfAborted();
    using _cost = account?.measure();
    apply(awaitAnswers(round, some));
    for (const probe of some.map((end) => probeFor(round, end))) raw.send(buildTcpPacket(probe), probe.destination);
    await clock.sleep(batch.pauseMs, signal);
  }
  // After a pause of this process, the timer fires before the last answers are read.
  await clock.sleep(batch.pauseMs, signal);
}

/** Removes the tables that a killed process or a saved firewall has left. They do no harm, so a failure is ignored. */
export function removeLeftKeepAlives(): void {
  using nftables = new Nftables();
  const listing = nftables.run("list chains");
  const commands = listing.ok ? removeKeepAliveTables(listing.output) : "";
  if (commands !== "") TableWatch.own(() => nftables.run(commands));
}

async function* endsOf(addresses: Iterable<Probed> | AsyncIterable<Probed>): AsyncGenerator<ProbedEnd, void> {
  let sequence = randomInt(2 ** 32);
  for await (const [own, { sockets, translated }] of addresses) {
    for await (const { local, localPort, remote, remotePort } of sockets) {
      const tuple = { source: local, sourcePort: localPort, destination: remote, destinationPort: remotePort };
      yield { tuple, isSocket: true, sequence: sequence++ >>> 0 };
    }
    for (const { original, reply } of translated)
      yield { tuple: original.destination === own ? reply : original, isSocket: false, sequence: sequence++ >>> 0 };
  }
}

async function* batchesOf(ends: AsyncIterable<ProbedEnd>): AsyncGenerator<ProbedEnd[], void> {
  const some: ProbedEnd[] = [];
  for await (const end of ends) {
    some.push(end);
    if (some.length === batch.connections) yield some.splice(0);
  }
  if (some.length > 0) yield some;
}
