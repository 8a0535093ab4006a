/** The connections of the demo with keepalived, and the checks of its result. */
import { pairHosts } from "../../plan.ts";
import type { DatagramSummary, Kind, KindSummary, Visit } from "../../traffic/protocol.ts";

/** Each move has the connections that the former holder accepted before it. */
export const moves = [
  { from: pairHosts[0], to: pairHosts[1], title: `${pairHosts[0]} gives up the address` },
  { from: pairHosts[1], to: pairHosts[0], title: `${pairHosts[0]} reboots and takes the address back` },
] as const;
export type DemoMove = (typeof moves)[number];

/** Opened before each move. There is no download: its client would notice a break only by a long timeout. */
export const connectionSets: readonly { readonly kind: Kind; readonly count: number }[] = [
  { kind: "echo", count: 50 },
  { kind: "push", count: 20 },
  { kind: "websocket", count: 20 },
  { kind: "upload", count: 10 },
];
export const udpFlows = 12;

/** What the clients have seen of one move, after they have ended their connections. */
export interface MoveOutcome {
  readonly move: DemoMove;
  readonly kinds: readonly KindSummary[];
  readonly datagrams: DatagramSummary;
}

export interface Outcome {
  readonly moves: readonly MoveOutcome[];
  /** Short connections, opened all the time. */
  readonly visits: readonly Visit[];
}

export interface Tally {
  readonly broken: number;
  readonly all: number;
}

/** A connection is whole if it stayed with its server, and both ends have closed it. */
export function tcpTally({ move, kinds }: MoveOutcome): Tally {
  const all = kinds.reduce((sum, { count }) => sum + count, 0);
  const whole = kinds.reduce((sum, kind) => sum + Math.min(kind.states.closed ?? 0, kind.servers[move.from] ?? 0), 0);
  return { broken: all - whole, all };
}

/** A flow is whole if only its first server has answered. */
export function udpTally({ move, datagrams }: MoveOutcome): Tally {
  return { broken: datagrams.flows - (datagrams.servers[move.from] ?? 0), all: datagrams.flows };
}

/** Also shows a flow that no server answers any more. */
export function datagramTally({ datagrams }: MoveOutcome): Tally {
  return { broken: datagrams.lostAtMs.length, all: datagrams.sent };
}

export function visitTally({ visits }: Outcome): Tally {
  return { broken: visits.filter(({ failure }) => failure !== undefined).length, all: visits.length };
}

/** A network may lose a datagram. A flow that loses more than this share has been interrupted. */
const lostShareMax = 0.01;

/** Lists what went wrong; empty if baton has kept everything that keepalived alone has broken. */
export function faultsOf(alone: Outcome, withBaton: Outcome): string[] {
  const fault = (what: string, { broken, all }: Tally, allowed = 0): string[] =>
    broken > allowed ? [`with baton, ${broken} of ${all} ${what}`] : [];
  const ofMoves = withBaton.moves.flatMap((outcome) => {
    const reasons = [...new Set(outcome.kinds.flatMap(({ failures }) => Object.keys(failures)))].join(", ");
    return [
      ...fault(`TCP connections broke (${reasons || "wrong server"})`, tcpTally(outcome)),
      ...fault("UDP flows changed their server", udpTally(outcome)),
      ...fault("datagrams got no answer", datagramTally(outcome), outcome.datagrams.sent * lostShareMax),
    ].map((text) => `${outcome.move.title}: ${text}`);
  });
  const harmless = alone.moves
    .filter((outcome) => tcpTally(outcome).broken === 0)
    .map(({ move }) => `${move.title}: nothing broke without baton, so the comparison shows nothing`);
  return [...ofMoves, ...fault("short connections failed", visitTally(withBaton)), ...harmless];
}
