/**
 * Chooses the connections that the cut orders of one drain end now, and those that are idle for too long. Pure.
 *
 * An order is spread evenly: each listing takes the part of the remaining connections that belongs to the time since the
 * last one. So connections that end by themselves, and a restart of the agent, cause no burst.
 */
import { type IpAddress, parsePrefix, prefixContains } from "../../core/flow/address.ts";
import type { Protocol } from "../../core/flow/flow.ts";
import type { CutOrder } from "../../core/node/state.ts";

/** They are listed separately. */
const kinds = ["sockets", "translated", "datagrams"] as const;
export type ConnectionKind = (typeof kinds)[number];

export interface Connection {
  readonly peer: IpAddress;
  readonly port: number;
  /** Time since it has carried data. */
  readonly silentMs: number;
}

export interface Orders {
  readonly cuts?: readonly CutOrder[];
  /** TCP connections end when they have carried no data for this long. */
  readonly closeIdleMs?: number;
}

interface Pace {
  lastMs: number;
  /** The part of a connection that was due and not taken. */
  carry: number;
  isDone: boolean;
}

export class CutChoice {
  readonly #orders = new Map<number, { readonly endMs: number; readonly paces: Map<ConnectionKind, Pace> }>();

  /** Ids of the orders that have left no connection of any kind. */
  get done(): number[] {
    return [...this.#orders].flatMap(([id, { paces }]) => (kinds.every((kind) => paces.get(kind)?.isDone) ? [id] : []));
  }

  /** The orders that still have work. */
  open({ cuts = [] }: Orders): readonly CutOrder[] {
    for (const id of this.#orders.keys()) if (!cuts.some((cut) => cut.id === id && !cut.done)) this.#orders.delete(id);
    const { done } = this;
    return cuts.filter((cut) => !cut.done && !done.includes(cut.id));
  }

  choose<T extends Connection>(kind: ConnectionKind, connections: readonly T[], orders: Orders, nowMs: number): T[] {
    const protocol = kind === "datagrams" ? "udp" : "tcp";
    const idleMs = (protocol === "tcp" ? orders.closeIdleMs : undefined) ?? Number.POSITIVE_INFINITY;
    const chosen = new Set(connections.filter(({ silentMs }) => silentMs >= idleMs));
    for (const order of this.open(orders)) {
      const matching = connections.filter(matcherOf(order, protocol)).filter((one) => !chosen.has(one));
      const due = this.due(order, kind, matching.length, nowMs);
      for (const one of matching.sort((a, b) => b.silentMs - a.silentMs).slice(0, due)) chosen.add(one);
    }
    return [...chosen];
  }

  /** How many of the `count` remaining connections the order ends now. */
  due({ id, overMs }: CutOrder, kind: ConnectionKind, count: number, nowMs: number): number {
    const order = this.#orders.get(id) ?? { endMs: nowMs + overMs, paces: new Map<ConnectionKind, Pace>() };
    const pace = order.paces.get(kind) ?? { lastMs: nowMs, carry: 0.5, isDone: false };
    this.#orders.set(id, order);
    order.paces.set(kind, pace);
    const share = overMs === 0 || nowMs >= order.endMs ? 1 : (nowMs - pace.lastMs) / (order.endMs - pace.lastMs);
    const exact = pace.carry + (count - pace.carry + 0.5) * share;
    const due = Math.max(0, Math.min(count, Math.floor(exact)));
    Object.assign(pace, { lastMs: nowMs, carry: exact % 1, isDone: due === count });
    return due;
  }
}

export function matcherOf(
  { client, ports }: CutOrder,
  protocol: Protocol,
): (connection: Pick<Connection, "peer" | "port">) => boolean {
  const prefix = client === undefined ? undefined : parsePrefix(client);
  return ({ peer, port }) =>
    (client === undefined || (prefix !== undefined && prefixContains(prefix, peer))) &&
    (ports?.includes(`${protocol}/${port}`) ?? true);
}
