/** Sends one keep-alive packet on each of this host's chosen TCP connections. Neither application notices it. */
import { randomInt } from "node:crypto";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Account } from "../../runtime/processor-budget.ts";
import {
  awaitAnswers,
  type KeepAliveRound,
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

export interface ProbedAddress extends ProbedConnections {
  /** The address that the connections have at this host. */
  readonly own: IpAddress;
  /** After its abort, no further connection of this address gets a packet. */
  readonly signal?: AbortSignal;
}

interface Context {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly account?: Account | undefined;
}

type End = ProbedEnd & Pick<ProbedAddress, "signal">;

/** @throws KernelError, or Error with nft's message */
export function sendKeepAlives(own: IpAddress, connections: ProbedConnections, context: Context): Promise<void> {
  return sendKeepAlivesOf([own], [{ ...connections, own }], context);
}

/**
 * Lets several addresses of one family share a table and its batches.
 * @param addresses read one at a time
 * @throws KernelError, or Error with nft's message
 */
export async function sendKeepAlivesOf(
  owns: KeepAliveRound["owns"],
  addresses: Iterable<ProbedAddress> | AsyncIterable<ProbedAddress>,
  context: Context,
): Promise<void> {
  const { clock, account } = context;
  await using resources = new AsyncDisposableStack();
  const batches = batchesOf(endsOf(addresses));
  resources.defer(async () => void (await batches.return()));
  const nextBatch = async (): Promise<End[] | undefined> => {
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
  const round = { owns, group, tag: randomInt(2 ** 32) };
  const nftables = resources.use(new Nftables());
  const apply = (commands: string): void => void TableWatch.own(() => nftables.apply(commands));
  apply(keepAliveTable(round));
  resources.defer(() => void TableWatch.own(() => nftables.run(removeKeepAliveTable(round))));
  for (; some !== undefined; some = await nextBatch()) {
    signal.throwIfAborted();
    const wanted = some.filter((end) => !end.signal?.aborted);
    if (wanted.length === 0) continue;
    using _cost = account?.measure();
    apply(awaitAnswers(round, wanted));
    for (const probe of wanted.map((end) => probeFor(round, end))) raw.send(buildTcpPacket(probe), probe.destination);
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

async function* endsOf(addresses: Iterable<ProbedAddress> | AsyncIterable<ProbedAddress>): AsyncGenerator<End, void> {
  let sequence = randomInt(2 ** 32);
  for await (const { own, sockets, translated, signal } of addresses) {
    const endOf = (tuple: End["tuple"], isSocket: boolean): End => ({
      tuple,
      isSocket,
      sequence: sequence++ >>> 0,
      ...(signal && { signal }),
    });
    for await (const { local, localPort, remote, remotePort } of sockets)
      yield endOf({ source: local, sourcePort: localPort, destination: remote, destinationPort: remotePort }, true);
    for (const { original, reply } of translated) yield endOf(original.destination === own ? reply : original, false);
  }
}

async function* batchesOf(ends: AsyncIterable<End>): AsyncGenerator<End[], void> {
  const some: End[] = [];
  for await (const end of ends) {
    some.push(end);
    if (some.length === batch.connections) yield some.splice(0);
  }
  if (some.length > 0) yield some;
}
