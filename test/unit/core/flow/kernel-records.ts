/** Tracking entries, sockets and flows of one client's connection. */
import type { FlowState } from "../../../../src/core/flow/flow.ts";
import { KnownFlow } from "../../../../src/core/flow/known-flow.ts";
import {
  type ConntrackRecord,
  type ConntrackTcpState,
  type ObservedChange,
  reversed,
  type Tuple,
} from "../../../../src/core/flow/observe.ts";
import { ip, keyOf } from "../../../support/flows.ts";

type Facts = Partial<ConntrackRecord>;

export const key = keyOf(7);
export const arriving: Tuple = { source: key.peer, sourcePort: 7, destination: ip("10.77.0.11"), destinationPort: 443 };
const fromBackend: Tuple = { ...reversed(arriving), source: ip("172.17.0.2") };

export const created: Facts = { event: "new" };
export const expired: Facts = { event: "destroy" };
export const requested: Facts = { isRequested: true };
export const flushed: Facts = { ...expired, ...requested };
export const pickedUp: Facts = { isPickedUp: true };
export const unanswered: Facts = { status: 0 };
export const unassured: Facts = { status: 2 };
export const byNat: Facts = { reply: fromBackend, status: 0x26 };
export const byIpvs: Facts = { reply: fromBackend };
export const udp: Facts = { protocol: "udp" };

export function replies(packets: number): Facts {
  return { counters: { original: { packets: 3, bytes: 120 }, reply: { packets, bytes: 40 * packets } } };
}

/** Without further facts, the entry is assured, is not translated, and has seen the client's SYN. */
export function entryIn(tcpState: ConntrackTcpState | undefined, ...facts: Facts[]): ConntrackRecord {
  const ends = { original: arriving, reply: reversed(arriving) };
  return Object.assign(
    { event: "update", protocol: "tcp", ...ends, tcpState, status: 6, mark: 0, id: 1, isPickedUp: false },
    ...facts,
  );
}

export function changeTo(state: FlowState, more: Partial<ObservedChange> = {}): ObservedChange {
  return { key, state, generation: 1n, forgotten: false, ...more };
}

export function knownFlow(
  facts: Partial<Pick<KnownFlow, "state" | "direction" | "evidence" | "tracking" | "cookie">> = {},
): KnownFlow {
  const { state = "open", direction = "in", evidence = "socket", tracking = "complete", cookie } = facts;
  const flow = new KnownFlow(state, { openedAtMs: 1_000, steadyMs: 0, direction }, 1n, evidence, tracking);
  if (cookie !== undefined) flow.setCookie(cookie);
  return flow;
}
