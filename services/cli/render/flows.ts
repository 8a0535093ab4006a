/** Renders flows as a table and as JSON. */

import { formatDuration } from "../../../src/core/api/duration.ts";
import { type Json, timeText } from "../../../src/core/api/json.ts";
import type { Flow, FlowDirection, FlowState } from "../../../src/core/flow/flow.ts";
import { table } from "./table.ts";
import { type Line, type Paint, paint } from "./text.ts";

const statePaint: Record<FlowState, Paint> = { "half-open": "yellow", open: "green", closing: "yellow", closed: "dim" };

const beginners: Record<FlowDirection, string> = { in: "peer", out: "owner" };

export function flowJson(flow: Flow): Json {
  const { key } = flow;
  return {
    address: key.address,
    protocol: key.protocol,
    peer: key.peer,
    peerPort: key.peerPort,
    port: key.port,
    owner: flow.owner,
    ...(flow.via !== undefined && { via: flow.via }),
    state: flow.state,
    openedAt: timeText(flow.openedAtMs),
    generation: Number(flow.generation),
    ...(flow.direction !== undefined && { direction: flow.direction }),
  };
}

export function flowTable(flows: readonly Flow[], nowMs: number, showsAddress = false): Line[] {
  if (flows.length === 0) return [["No open connections."]];
  const rows = flows.map((flow) => [
    flow.key.protocol,
    flow.key.peer,
    String(flow.key.peerPort),
    ...(showsAddress ? [flow.key.address] : []),
    String(flow.key.port),
    flow.owner,
    flow.via ?? "",
    paint(flow.state, statePaint[flow.state]),
    formatDuration(Math.max(0, nowMs - flow.openedAtMs)),
    String(flow.generation),
    flow.direction === undefined ? "" : beginners[flow.direction],
  ]);
  const header = [
    "PROTO",
    "PEER",
    "PEER PORT",
    ...(showsAddress ? ["ADDRESS"] : []),
    "PORT",
    "OWNER",
    "VIA",
    "STATE",
    "AGE",
    "GENERATION",
    "BEGUN BY",
  ];
  return table(header, rows, ["PEER PORT", "PORT", "AGE", "GENERATION"]);
}

export const limitNote = (limit: number): string =>
  `Only the first ${limit} connections are shown. Use --limit to show more.`;
