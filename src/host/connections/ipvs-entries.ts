/**
 * Makes connection tracking agree with the connection table of IPVS, because baton follows, counts and cuts connections
 * by their tracking entries.
 *
 * Once its sysctl `conntrack` is set, IPVS keeps the entries of new connections itself. This class adds entries for
 * older connections, and deletes them when IPVS has dropped the connection. Their packets keep them up to date.
 *
 * With direct routing no reply passes this host, so every connection needs an added entry.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import { type ConntrackRecord, isTranslated, isUnanswered, openerEnds } from "../../core/flow/observe.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import { WorkCost } from "../../runtime/work-cost.ts";
import { adoptedMark, type MarkLayout } from "../dataplane/nft/mark.ts";
import { type IpvsService, routesDirectly } from "../dataplane/nft/virtual-services.ts";
import {
  createConntrack,
  deleteConntrack,
  entryTimeouts,
  openConntrack,
  renewConntrack,
  streamConntrack,
} from "../kernel/conntrack/conntrack.ts";
import {
  directReply,
  type IpvsConnection,
  listIpvsConnections,
  listIpvsServices,
  realServerOf,
} from "../kernel/ipvs.ts";
import { isLocal } from "../kernel/routing/route.ts";
import { openRouteSocket } from "../kernel/routing/rtnetlink.ts";

export interface IpvsKernel {
  readonly marks: MarkLayout;
  /** The private addresses that IPVS may serve. */
  ipvsAddresses(): readonly IpAddress[];
  /** Whether IPVS would bypass connection tracking without baton. */
  ipvsWasUntracked(): boolean;
}

export interface MoveStep {
  /** Whether an address is moving to or from this host. */
  readonly isMoving: boolean;
  /** Changes with each step of a move. */
  readonly key: string;
}

const sliceMs = 4;
/** Time between two comparisons while the host has a channel, and otherwise while added entries exist. */
const intervalMs = { moving: 1_000, steady: 60_000 } as const;
/** Largest share of the time that comparisons may take. */
const comparingShare = 0.05;
/** An entry with unacknowledged data expires early. One with less than this time left gets twice this time. */
const renewalSeconds = 70;
/** IPVS lists whole seconds, and a listing takes time. */
const expiryErrorMs = 3_000;

export class IpvsEntries implements Disposable {
  readonly #kernel: IpvsKernel;
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #resources = new DisposableStack();
  readonly #conntrack = this.#resources.use(openConntrack());
  readonly #closed = new AbortController();
  readonly #cost = new WorkCost();
  /** By private address: when the UDP flows with direct routing expire in IPVS, as of the last comparison. */
  readonly #expiries = new Map<IpAddress, ReadonlyMap<string, number>>();
  #running: Promise<void> | undefined;
  #last = { subject: "", startMs: 0, periodMs: 0, added: 0 };

  constructor(kernel: IpvsKernel, clock: Clock, log: Logger) {
    this.#kernel = kernel;
    this.#clock = clock;
    this.#log = log;
  }

  /** Starts a comparison if one is due. */
  tick({ isMoving, key }: MoveStep): void {
    const addresses = this.#kernel.ipvsAddresses();
    if (addresses.length === 0) return;
    const startMs = this.#clock.monotonicMs();
    // Each step of a remap gets a comparison, however long the last one has taken.
    const subject = `${addresses} ${key}`;
    if (this.#running !== undefined || (subject === this.#last.subject && !this.#isDue(isMoving, startMs))) return;
    this.#running = this.#compareAll(addresses)
      .catch((error: unknown) => {
        if (!this.#closed.signal.aborted) this.#log.error({ error }, "could not track the connections of IPVS");
        return 1;
      })
      .then((added) => {
        const periodMs = this.#cost.periodMs(this.#clock.monotonicMs() - startMs, comparingShare);
        this.#last = { subject, startMs, periodMs, added };
        this.#running = undefined;
      });
  }

  /** Resolves when the running comparison has ended, if there is one. Disposing ends it. */
  async compared(): Promise<void> {
    await this.#running;
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new Error("the agent is stopping"));
    this.#resources.dispose();
  }

  #isDue(moving: boolean, nowMs: number): boolean {
    const { startMs, periodMs, added } = this.#last;
    if (!moving && added === 0) return false;
    return nowMs - startMs >= Math.max(intervalMs[moving ? "moving" : "steady"], periodMs);
  }

  /** Returns the number of entries that baton has added and that still exist, and at least 1 with direct routing. */
  async #compareAll(addresses: readonly IpAddress[]): Promise<number> {
    for (const own of this.#expiries.keys()) if (!addresses.includes(own)) this.#expiries.delete(own);
    let added = Number(listIpvsServices().some(routesDirectly));
    for (const own of addresses) added += await this.#compare(own);
    return added;
  }

  /** Lists the entries first, so that each of them is older than the listing of IPVS. */
  async #compare(own: IpAddress): Promise<number> {
    const { marks } = this.#kernel;
    const slices = { sliceMs, itemsPerLook: 32, signal: this.#closed.signal };
    const entries = new Map<string, ConntrackRecord>();
    const note = (records: Iterable<ConntrackRecord>): void => {
      for (const record of records) if (record.original.destination === own) entries.set(keyOf(record), record);
    };
    await eachInSlices(streamConntrack(this.#conntrack, { localAddress: own }), note, { ...slices, itemsPerLook: 1 });
    const isAdded = ({ mark }: ConntrackRecord): boolean => (mark & marks.mask) >>> 0 === adoptedMark(marks);
    // On other hosts the entry may have had a source translation, which IPVS does not know.
    const adopts = this.#kernel.ipvsWasUntracked();
    let added = 0;
    const services = listIpvsServices();
    const expiries = new Map<string, number>();
    const nowMs = this.#clock.monotonicMs();
    const { established } = entryTimeouts();
    const local = localServers(services);
    const match = (connection: IpvsConnection): void => {
      if (connection.original.destination !== own || !isTranslated(connection)) return;
      const entry = entries.get(keyOf(connection));
      entries.delete(keyOf(connection));
      if (realServerOf(services, connection)?.translates === false) {
        // Such a server has a socket here, and an added entry would block its replies.
        if (local.has(connection.reply.source)) return;
        const expiryMs = nowMs + connection.expiresSeconds * 1_000;
        if (connection.protocol === "udp") expiries.set(keyOf(connection), expiryMs);
        // IPVS keeps a UDP flow that a drain has ended. It gets a new entry only after a further datagram.
        const isSilent = expiryMs - (this.#expiries.get(own)?.get(keyOf(connection)) ?? -Infinity) < expiryErrorMs;
        if (!isSilent || entry !== undefined) this.#keepDirect(connection, entry, established);
        return;
      }
      // The flow's first packet went into a channel. IPVS can't add its translation to an entry that exists.
      const blocks = entry !== undefined && !isTranslated(entry) && isUnanswered(entry);
      if (blocks) deleteConntrack(this.#conntrack, entry);
      else if (entry !== undefined) added += Number(isAdded(entry));
      else if (adopts && (connection.tcpState ?? "ESTABLISHED") === "ESTABLISHED") {
        const timeoutSeconds = connection.expiresSeconds;
        added += Number(createConntrack(this.#conntrack, { ...connection, mark: adoptedMark(marks), timeoutSeconds }));
      }
    };
    await eachInSlices(await listIpvsConnections(slices.signal), match, slices);
    await eachInSlices(entries.values(), (entry) => isAdded(entry) && deleteConntrack(this.#conntrack, entry), slices);
    this.#expiries.set(own, expiries);
    return added;
  }

  #keepDirect(connection: IpvsConnection, entry: ConntrackRecord | undefined, establishedSeconds: number): void {
    if ((connection.tcpState ?? "ESTABLISHED") !== "ESTABLISHED") return;
    if (entry === undefined || isUnanswered(entry)) {
      if (entry !== undefined) deleteConntrack(this.#conntrack, entry);
      const mark = adoptedMark(this.#kernel.marks);
      // With less than the full timeout a connection would look idle.
      const timeoutSeconds = connection.protocol === "tcp" ? establishedSeconds : connection.expiresSeconds;
      const reply = directReply(connection.original);
      createConntrack(this.#conntrack, { ...connection, reply, mark, timeoutSeconds, isAnswered: true });
    } else if (entry.tcpState === "ESTABLISHED" && (entry.timeoutSeconds ?? 0) < renewalSeconds)
      renewConntrack(this.#conntrack, entry, 2 * renewalSeconds);
  }
}

function localServers(services: readonly IpvsService[]): ReadonlySet<IpAddress> {
  using routes = openRouteSocket();
  const direct = services.flatMap(({ servers }) => servers.filter(({ translates }) => !translates));
  return new Set([...new Set(direct.map(({ address }) => address))].filter((address) => isLocal(routes, address)));
}

function keyOf(connection: Pick<ConntrackRecord, "protocol" | "original">): string {
  return `${connection.protocol} ${openerEnds(connection)}`;
}
