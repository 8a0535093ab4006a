/** The demo's connections, its state at one moment, and the checks of its result. */
import { firstPublicAddresses } from "../addresses.ts";
import type { Kind, KindSummary, Visit } from "../traffic/protocol.ts";
import type { RemapJson } from "./baton.ts";
import type { CardCounts } from "./watch.ts";

export const publicAddresses = Object.values(firstPublicAddresses[0]);
export const oldServer = "vm-a";
export const newServer = "vm-b";
export const clientHost = "client1";

/** `old`: connections that are open at the switch. `fresh`: connections of the same kinds that are opened after it. */
export const groups = { old: "before", fresh: "after" } as const;
export type Group = (typeof groups)[keyof typeof groups];

/** Connections of one kind, to each of the addresses. */
export interface ConnectionSet {
  readonly title: string;
  /** Number of connections that are opened before the switch. */
  readonly before: number;
  /** Number of connections that are opened after the switch. */
  readonly after: number;
  readonly kind: Kind | "udp" | "http3";
}

/** In the order of the report. */
export const connectionSets: readonly ConnectionSet[] = [
  { title: "TCP push", before: 20, after: 4, kind: "push" },
  { title: "WebSocket push", before: 20, after: 4, kind: "websocket" },
  { title: "HTTP keep-alive download", before: 4, after: 2, kind: "download" },
  { title: "TCP upload", before: 2, after: 2, kind: "upload" },
  { title: "TCP idle", before: 20, after: 2, kind: "echo" },
  { title: "UDP echo", before: 10, after: 2, kind: "udp" },
  { title: "HTTP/3 download (QUIC)", before: 2, after: 1, kind: "http3" },
];

function titleOf(kind: string): string {
  return connectionSets.find((set) => set.kind === kind)?.title ?? kind;
}

/** What the connections of one kind and group have seen. A kind leaves out what it does not measure. */
export interface SetSummary
  extends Pick<KindSummary, "group" | "count" | "states" | "servers" | "failures">,
    Partial<Pick<KindSummary, "messages" | "bytes" | "longestSilenceMs">> {
  readonly kind: ConnectionSet["kind"];
}

/** The clients and the remap of one public address. */
export interface FamilyState {
  readonly address: string;
  readonly kinds: readonly SetSummary[];
  readonly visits: readonly Visit[];
  readonly remap?: RemapJson | undefined;
}

/** The state of the demo at one moment. */
export interface DemoState {
  readonly elapsedMs: number;
  readonly families: readonly FamilyState[];
  readonly card?: CardCounts;
  readonly events?: EventCounts;
}

/** The client's own count of its connections, and the events that a subscriber has received for them. */
export interface ProtocolCounts {
  readonly client: number;
  readonly opened: number;
  readonly closed: number;
}

export interface EventCounts {
  readonly tcp: ProtocolCounts;
  readonly udp: ProtocolCounts;
  readonly gaps: number;
}

/** A UDP flow is closed only when it times out, and the demo does not wait for that. */
export function eventFaults({ tcp, udp, gaps }: EventCounts): string[] {
  const isEqual = tcp.opened === tcp.client && tcp.closed === tcp.client && udp.opened === udp.client;
  return [
    ...(isEqual ? [] : ["the events differ from the client's count of connections"]),
    ...(gaps === 0 ? [] : ["the events have gaps"]),
  ];
}

export function familyName({ address }: FamilyState): string {
  return address.includes(":") ? "IPv6" : "IPv4";
}

export function countOfVisits(visits: readonly Visit[], server: string): number {
  return visits.filter((visit) => visit.server === server).length;
}

/** Lists what went wrong; empty if every connection behaved as expected. */
export function faultsOf(state: DemoState): string[] {
  const ofFamilies = state.families.flatMap((family) => {
    const faults = [...family.kinds.flatMap(kindFaults), ...visitFaults(family), ...remapFaults(family.remap)];
    return faults.map((fault) => `${familyName(family)}: ${fault}`);
  });
  return [
    ...ofFamilies,
    ...(state.card === undefined ? [] : cardFaults(state.card)),
    ...(state.events === undefined ? [] : eventFaults(state.events)),
  ];
}

function kindFaults(kind: SetSummary): string[] {
  const title = `${titleOf(kind.kind)} (${kind.group} the switch)`;
  const expected = kind.group === groups.old ? oldServer : newServer;
  const faults = Object.entries(kind.failures).map(([failure, count]) => `${title}: ${count} failed: ${failure}`);
  if ((kind.states.closed ?? 0) !== kind.count)
    faults.push(`${title}: not all were closed normally: ${counts(kind.states)}`);
  if (kind.servers[expected] !== kind.count)
    faults.push(`${title}: not all were served by ${expected}: ${counts(kind.servers)}`);
  return faults;
}

/** After the first short connection has reached the new server, no later one may reach the old server. */
function visitFaults(state: FamilyState): string[] {
  const visits = [...state.visits].sort((a, b) => a.atMs - b.atMs);
  const failed = visits.filter((visit) => visit.server === undefined);
  const first = visits.findIndex((visit) => visit.server === newServer);
  const faults = failed.slice(0, 3).map((visit) => `short HTTP: ${visit.failure}`);
  if (first < 0) faults.push(`short HTTP: no connection reached ${newServer}`);
  const late = first < 0 ? 0 : countOfVisits(visits.slice(first), oldServer);
  if (late > 0) faults.push(`short HTTP: ${late} reached ${oldServer} after one had reached ${newServer}`);
  return faults;
}

function cardFaults(card: CardCounts): string[] {
  const faults: string[] = [];
  if (card.privateSource > 0)
    faults.push(`the client received ${card.privateSource} packets with a private source address`);
  if (card.resets > 0) faults.push(`the client received ${card.resets} resets`);
  return faults;
}

function remapFaults(remap: RemapJson | undefined): string[] {
  if (remap === undefined) return ["there was no remap"];
  if (remap.phase === "completed" && remap.outcome === "completed") return [];
  return [`the remap is ${remap.phase}${remap.error === undefined ? "" : `: ${remap.error.message}`}`];
}

function counts(of: Readonly<Partial<Record<string, number>>>): string {
  return Object.entries(of)
    .map(([name, count]) => `${count} ${name}`)
    .join(", ");
}
