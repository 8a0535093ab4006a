/** Derives the moves of floating addresses from what the agent and the commands of one host observe. Pure. */

import { z } from "zod";
import { endCountsOf, interruptedOf, limitedTo, withoutOwnResets } from "../../core/api/end-counts.ts";
import type { EndCounts } from "../../core/api/remap.ts";
import type { Closed } from "../../core/api/report.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { floatingAddressesMax } from "../../host/dataplane/floating/layout.ts";
import { addressField } from "../../runtime/config-fields.ts";

/** The history has room for each address of a host to leave and return once. */
export const movesMax = 2 * floatingAddressesMax;
/** A peer that reports itself as the holder within this time has taken the address over. */
const takeoverMs = 10_000;

const moveSchema = z.object({
  address: addressField,
  /** All but `arrived` are moves away. `returned` and `rebooted` name what has ended the drain early. */
  state: z.enum(["arrived", "unplanned", "draining", "drained", "returned", "rebooted"]),
  /** The other host, if its agent has reported. */
  peer: addressField.optional(),
  /** Milliseconds since the Unix epoch. */
  atMs: z.number(),
  endedAtMs: z.number().optional(),
  /** The largest count of this host's connections and UDP flows since the move. */
  connections: z.int(),
  remaining: z.int(),
  cut: z.int(),
  letGo: z.int(),
  /** Connections that ended because their server stopped. With `ended`, it leaves out those that the server has reset. */
  interrupted: z.int().optional(),
  /** As the kernel has counted them, with baton's own resets and with half-closed connections. */
  ended: z
    .object({ closedByClient: z.int(), closedByServer: z.int(), resetByClient: z.int(), resetByServer: z.int() })
    .optional(),
  /** The agent may still add to `ended`. */
  isWatched: z.boolean().optional(),
});

export const historySchema = z.object({
  /** Changes when the host reboots. */
  boot: z.string(),
  looks: z.record(z.string(), z.object({ holds: z.boolean(), uptimeMs: z.number(), peer: addressField.optional() })),
  /** The oldest first. */
  moves: z.array(moveSchema),
});

export type RecordedMove = Readonly<z.infer<typeof moveSchema>>;
export type History = Readonly<z.infer<typeof historySchema>>;

export interface Look {
  readonly kind: "look";
  readonly address: IpAddress;
  /** Clients send to this host. */
  readonly holds: boolean;
  /** The address is kept only in planned moves, and none is planned. */
  readonly isResting?: boolean;
  /** A peer that reports that it holds the address. */
  readonly peer: IpAddress | undefined;
  readonly remaining: number;
  readonly atMs: number;
  /** When the look began. It orders the looks of different processes. */
  readonly uptimeMs: number;
}

export type Observation =
  | Look
  /** `added` and `stopped` are the news since the last such observation. */
  | {
      readonly kind: "ended";
      readonly address: IpAddress;
      readonly added: EndCounts;
      readonly stopped: number;
      readonly isWatched: boolean;
    }
  /** A negative count corrects an earlier one. */
  | { readonly kind: "cut" | "letGo"; readonly address: IpAddress; readonly count: number };

export function inBoot(history: History, boot: string): History {
  if (history.boot === boot) return history;
  const moves = history.moves.map(
    (move): RecordedMove => (move.state === "draining" ? { ...move, state: "rebooted" } : move),
  );
  return { boot, looks: {}, moves };
}

export function observe(history: History, seen: Observation): History {
  const { address } = seen;
  const last = history.moves.findLast((move) => move.address === address);
  const amended = (change: (move: RecordedMove) => Partial<RecordedMove>): RecordedMove[] =>
    history.moves.map((move) => (move === last ? { ...move, ...change(move) } : move));
  if (seen.kind === "ended") return { ...history, moves: amended((move) => withEnds(move, seen)) };
  if (seen.kind !== "look")
    return { ...history, moves: amended((move) => ({ [seen.kind]: Math.max(0, move[seen.kind] + seen.count) })) };
  const { holds, uptimeMs, atMs, remaining } = seen;
  const before = history.looks[address];
  if (before !== undefined && uptimeMs < before.uptimeMs) return history;
  const peer = seen.peer ?? (before?.holds ? undefined : before?.peer);
  const looks = { ...history.looks, [address]: { holds, uptimeMs, peer } };
  const hasMoved = before === undefined ? !holds && remaining > 0 : before.holds !== holds;
  if (!hasMoved) return { ...history, looks, moves: amended((move) => (holds ? {} : progress(move, seen))) };
  const counts = { connections: 0, remaining: 0, cut: 0, letGo: 0 };
  const away = seen.isResting ? "unplanned" : "draining";
  const begun: RecordedMove = { address, state: holds ? "arrived" : away, peer, atMs, ...counts };
  const earlier = amended(({ state }) => (state === "draining" ? { state: "returned", endedAtMs: atMs } : {}));
  return { ...history, looks, moves: [...earlier, { ...begun, ...progress(begun, seen) }].slice(-movesMax) };
}

function progress(move: RecordedMove, { peer, remaining, atMs }: Look): Partial<RecordedMove> {
  const taker = move.peer === undefined && atMs - move.atMs <= takeoverMs ? { peer } : {};
  if (move.state !== "draining") return taker;
  const connections = Math.max(move.connections, remaining);
  return {
    ...taker,
    connections,
    remaining,
    ...(remaining === 0 && { state: "drained", endedAtMs: atMs }),
  };
}

function withEnds(move: RecordedMove, seen: Observation & { kind: "ended" }): Partial<RecordedMove> {
  const { added, stopped, isWatched } = seen;
  if (move.state === "arrived") return {};
  return {
    ended: endCountsOf((kind) => (move.ended?.[kind] ?? 0) + added[kind]),
    ...(stopped > 0 && { interrupted: (move.interrupted ?? 0) + stopped }),
    isWatched,
  };
}

/** The connections that have ended without baton's doing, in the form of a remap's. */
export function closedOf(move: RecordedMove): Closed {
  const { connections, remaining, cut, letGo } = move;
  const closed = Math.max(0, connections - remaining - cut - letGo);
  const ended = move.ended && limitedTo(withoutOwnResets(move.ended, cut + letGo), closed);
  const interrupted = interruptedOf((ended?.resetByServer ?? 0) + (move.interrupted ?? 0), closed, ended);
  return { closed, ...(ended && { ended }), ...(interrupted > 0 && { interrupted }) };
}

/** Connections that were open at the last count before a reboot. */
export function lostOf({ state, remaining }: RecordedMove): number {
  return state === "rebooted" ? remaining : 0;
}

/** The connections that this host went on serving after the move. Undefined if {@link keptOf} is. */
export function survivedOf(move: RecordedMove): number | undefined {
  return keptOf(move) === undefined ? undefined : Math.max(0, move.connections - move.letGo);
}

/** Undefined if this host can't know: it did not have the connections, or the new holder may have reset them. */
export function keptOf(move: RecordedMove): number | undefined {
  const { interrupted = 0 } = closedOf(move);
  const kept = Math.max(0, move.connections - move.cut - move.letGo - lostOf(move) - interrupted);
  return move.state === "arrived" || (move.peer === undefined && kept > 0) ? undefined : kept;
}
