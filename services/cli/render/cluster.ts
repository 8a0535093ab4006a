/** Renders cluster members and shards as tables and as JSON. */

import { formatDuration } from "../../../src/core/api/duration.ts";
import type { Json } from "../../../src/core/api/json.ts";
import { counted, formatCount } from "../../../src/core/api/units.ts";
import type { AddressShardsView, MemberView, ShardView } from "../../../src/core/api/views.ts";
import { table } from "./table.ts";
import { type Line, type Paint, paint } from "./text.ts";

const statePaint: Record<MemberView["state"], Paint> = { alive: "green", suspect: "yellow", dead: "red", left: "dim" };

const hostingPaint: Record<NonNullable<MemberView["hosting"]>, Paint> = {
  ready: "green",
  closed: "dim",
  reserve: "dim",
  draining: "yellow",
};

export function memberJson(view: MemberView): Json {
  const { name, roles, address, state, load, loadUnknown, instance, hosting, shards, lastMove } = view;
  return {
    name,
    roles: [...roles],
    address,
    state,
    load,
    ...(loadUnknown && { loadUnknown }),
    ...(instance !== undefined && { instance }),
    ...(hosting !== undefined && { hosting }),
    ...(shards && { shards: { ...shards } }),
    ...(lastMove && { lastMove: { at: new Date(lastMove.atMs).toISOString(), text: lastMove.text } }),
  };
}

export function memberTable(views: readonly MemberView[], nowMs: number): Line[] {
  const rows = views.map((view) => [
    view.name,
    view.roles.join(" "),
    view.address,
    paint(view.state, statePaint[view.state]),
    loadText(view),
    view.hosting === undefined ? "" : paint(view.hosting, hostingPaint[view.hosting]),
    String(view.shards?.primaries ?? ""),
    String(view.shards?.standbys ?? ""),
  ]);
  const header = ["MEMBER", "ROLES", "ADDRESS", "STATE", "LOAD", "HOSTING", "PRIMARIES", "STANDBYS"];
  return [...table(header, rows, ["LOAD", "PRIMARIES", "STANDBYS"]), ...lastMoveTable(views, nowMs)];
}

function loadText({ address, load, loadUnknown }: MemberView): string {
  // Only members of the gossip have an address, and measure their load.
  if (address === "") return "-";
  return loadUnknown ? "unknown" : `${Math.round(load * 100)}%`;
}

function lastMoveTable(views: readonly MemberView[], nowMs: number): Line[] {
  const rows = views.flatMap(({ name, lastMove }) =>
    lastMove === undefined ? [] : [[name, `${formatDuration(Math.max(0, nowMs - lastMove.atMs))} ago`, lastMove.text]],
  );
  return rows.length === 0 ? [] : [[""], ...table(["MEMBER", "LAST MOVE", ""], rows)];
}

/** `addresses` are those with several buckets. The JSON contains the ones that have a bucket in this shard. */
export function shardJson(view: ShardView, addresses: readonly AddressShardsView[]): Json {
  const named = addresses.filter(({ shards }) => shards.includes(view.shard));
  return {
    shard: view.shard,
    primary: view.primary,
    standby: view.standby ?? null,
    epoch: Number(view.epoch),
    lag: view.lag,
    flows: view.flows,
    complete: view.complete,
    state: view.state,
    pinned: view.pinned,
    ...(named.length > 0 && { addresses: named.map(bucketJson) }),
  };
}

function bucketJson({ address, layout: { buckets, generation, before } }: AddressShardsView): Json {
  return { address, buckets, generation, ...(before !== undefined && { before }) };
}

/** Returns no lines if every address has one bucket. */
export function bucketTable(views: readonly AddressShardsView[]): Line[] {
  if (views.length === 0) return [];
  const rows = views.map(({ address, layout: { buckets, before }, shards }) => [
    address,
    String(buckets),
    shards.toSorted((a, b) => a - b).join(" "),
    before === undefined ? "" : paint(`moving from ${counted(before, "bucket")}`, "yellow"),
  ]);
  return [[""], ...table(["ADDRESS", "BUCKETS", "SHARDS", ""], rows, ["BUCKETS"])];
}

export function shardTable(views: readonly ShardView[]): Line[] {
  const rows = views.map((view) => [
    String(view.shard),
    view.primary === "" ? paint("none", "red") : view.primary,
    view.standby ?? "",
    String(view.epoch),
    view.lag > 0 ? paint(formatCount(view.lag), "yellow") : "0",
    view.complete || view.flows > 0 ? formatCount(view.flows) : "unknown",
    paint(view.state, view.state === "serving" ? "green" : view.state === "away" ? "red" : "yellow"),
    view.complete ? "" : paint("incomplete", "yellow"),
    view.pinned ? "pinned" : "",
  ]);
  return table(["SHARD", "PRIMARY", "STANDBY", "EPOCH", "LAG", "FLOWS", "STATE", "", ""], rows, [
    "SHARD",
    "EPOCH",
    "LAG",
    "FLOWS",
  ]);
}
