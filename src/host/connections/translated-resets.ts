/**
 * Resets TCP connections that this host translates, at the peer and at the backend.
 *
 * Rules hand the connection's packets to this process. It probes the backend,
 * and the peer too if that is not enough. src/host/dataplane/packets/resets.ts decides how each packet is answered.
 */
import { randomInt } from "node:crypto";
import type { IpAddress } from "../../core/flow/address.ts";
import { type ConntrackRecord, isTranslatedByIpvs, openerEnds, reversed, type Tuple } from "../../core/flow/observe.ts";
import type { Clock } from "../../runtime/clock.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import { buildTcpPacket, parseTcpPacket, type TcpPacket } from "../dataplane/packets/packet.ts";
import {
  answer,
  type End,
  type Ends,
  otherEnd,
  probe,
  resetAsSent,
  type Segment,
} from "../dataplane/packets/resets.ts";

export interface TranslatedResetsParts {
  /** Makes the rules catch the connection's packets. False if the connection no longer exists. */
  intercept(record: ConntrackRecord): boolean;
  /** Gives a tracking entry the state of a connection that was reset. */
  close(record: ConntrackRecord): void;
  send(packet: Uint8Array, destination: IpAddress, end: "peer" | "backend"): void;
  /** Asked anew for each round. */
  directRouting(): (record: ConntrackRecord) => boolean;
  readonly clock: Clock;
}

export interface CutProgress {
  /** Connections that were reset since the first call. */
  readonly reset: number;
  /** Those of the given connections that are not reset yet. */
  readonly open: number;
  /** Those of them whose ends have left {@link probesMin} probes unanswered. */
  readonly unanswered: number;
}

/** Linux answers at most one segment outside the window in 500 ms (net.ipv4.tcp_invalid_ratelimit). */
const probeIntervalMs = 550;
const probesMin = 5;
const slices = { sliceMs: 4, itemsPerLook: 16 } as const;

interface Connection {
  readonly record: ConntrackRecord;
  /** The tuples of the ends' packets. A real server with direct routing has the client's destination itself. */
  readonly ends: Ends;
  /** The backend's packets bypass this host. */
  readonly isDirect: boolean;
  readonly cut: Cut;
  readonly backend: End;
  /** Ends that have shown that they don't have the connection. */
  readonly absent: Set<End>;
  probes: number;
  probedMs: number;
  isReset: boolean;
}

interface Cut {
  /** By the tuple of each end's packets. The kernel's connection table limits the size. */
  readonly connections: Map<string, Connection>;
  reset: number;
}

export class TranslatedResets implements Disposable {
  readonly #parts: TranslatedResetsParts;
  /** By private address. */
  readonly #cuts = new Map<IpAddress, Cut>();
  readonly #closed = new AbortController();

  constructor(parts: TranslatedResetsParts) {
    this.#parts = parts;
  }

  /** Probes the open connections of a private address. Call it again until none is open. */
  async cut(own: IpAddress, records: readonly ConntrackRecord[]): Promise<CutProgress> {
    const cut = this.#cuts.get(own) ?? { connections: new Map(), reset: 0 };
    this.#cuts.set(own, cut);
    const listed: Connection[] = [];
    const isDirect = this.#parts.directRouting();
    const take = (record: ConntrackRecord): void => {
      const known = cut.connections.get(textOf(record.original));
      const connection = known?.record.id === record.id ? known : this.#begin(own, cut, record, isDirect(record));
      if (connection === undefined) return;
      listed.push(connection);
      this.#probe(connection);
    };
    await eachInSlices(records, take, { ...slices, signal: this.#closed.signal });
    const open = listed.filter(({ isReset }) => !isReset);
    return { reset: cut.reset, open: open.length, unanswered: open.filter(({ probes }) => probes > probesMin).length };
  }

  /** How many connections of the address have got their resets. Those follow the ends' answers, so the number grows after {@link cut}. */
  resetCount(own: IpAddress): number {
    return this.#cuts.get(own)?.reset ?? 0;
  }

  /** Ends the cuts of all other private addresses. Their unanswered connections must not count in a later drain. */
  keepOnly(addresses: readonly IpAddress[]): void {
    for (const [own, { connections }] of this.#cuts) {
      if (addresses.includes(own)) continue;
      this.#cuts.delete(own);
      for (const connection of new Set(connections.values())) if (!connection.isReset) this.#close(connection);
    }
  }

  /** Takes the headers of a packet that the rules have caught. */
  onPacket(headers: Uint8Array): void {
    const packet = parseTcpPacket(headers);
    if (packet === undefined) return;
    const text = textOf(packet);
    const connection = [...this.#cuts.values()].find(({ connections }) => connections.has(text))?.connections.get(text);
    if (connection === undefined) return;
    const { record, ends, absent, isDirect } = connection;
    const from = textOf(record.original) === text ? "original" : "reply";
    const { finding, segments } = answer(ends, from, packet, !connection.isReset);
    for (const segment of segments) this.#send(connection, segment);
    if (finding === "absent") absent.add(from);
    if (connection.isReset || (finding === "absent" && !isDirect && !absent.has(otherEnd[from]))) return;
    connection.isReset = true;
    connection.cut.reset++;
    this.#close(connection);
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new Error("the agent is stopping"));
  }

  #begin(own: IpAddress, cut: Cut, record: ConntrackRecord, isDirect: boolean): Connection | undefined {
    if (!this.#parts.intercept(record)) return undefined;
    const backend = record.original.destination === own ? "reply" : "original";
    const probedMs = Number.NEGATIVE_INFINITY;
    const ends = isDirect ? { original: record.original, reply: reversed(record.original) } : record;
    const connection: Connection = {
      record,
      ends,
      isDirect,
      cut,
      backend,
      absent: new Set(),
      probes: 0,
      probedMs,
      isReset: false,
    };
    for (const tuple of [record.original, record.reply]) cut.connections.set(textOf(tuple), connection);
    return connection;
  }

  /** The backend comes first, because a firewall in front of the peer may drop a probe. */
  #probe(connection: Connection): void {
    const nowMs = this.#parts.clock.monotonicMs();
    if (connection.isReset || nowMs - connection.probedMs < probeIntervalMs) return;
    const { ends, backend, isDirect } = connection;
    const both = connection.probes === 0 ? [backend] : [backend, otherEnd[backend]];
    for (const end of isDirect ? [otherEnd[backend]] : both)
      this.#send(connection, probe(ends, end, randomInt(2 ** 32)));
    connection.probes++;
    connection.probedMs = nowMs;
  }

  /** The entry stays for some seconds, so that the rules still catch the packets of an end that has missed its reset. */
  #close({ record }: Connection): void {
    this.#parts.close(record);
    if (isTranslatedByIpvs(record)) this.#sendPacket(resetAsSent(record), "backend");
  }

  #send({ backend }: Connection, { to, packet }: Segment): void {
    this.#sendPacket(packet, to === backend ? "backend" : "peer");
  }

  #sendPacket(packet: TcpPacket, end: "peer" | "backend"): void {
    this.#parts.send(buildTcpPacket(packet), packet.destination, end);
  }
}

function textOf(original: Tuple): string {
  return openerEnds({ original });
}
