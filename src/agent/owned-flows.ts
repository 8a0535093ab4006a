/** Tells the leader whether this host has a connection. It reads single entries of the kernel, and changes nothing. */
import type { Ownership } from "../core/api/owner.ts";
import type { FlowKey, FlowState } from "../core/flow/flow.ts";
import { flowStateOfConntrack } from "../core/flow/observe.ts";
import type { ConnectionHost } from "./connections/connection-events.ts";
import type { FlowObserver } from "./flows/flow-observer.ts";

export interface OwnedFlowsParts {
  readonly instance: string;
  readonly observer: Pick<FlowObserver, "lookUp" | "known" | "wireEnds">;
  readonly host: Pick<ConnectionHost, "readEntry" | "isTracking" | "isSubscribed"> & {
    /** Whether IPVS serves connections that have neither a socket nor a tracking entry. */
    isBypassed(): boolean;
  };
  /** Whether the rules of a floating address keep this UDP flow. Undefined if they can't tell. */
  keepsDatagrams(key: FlowKey): boolean | undefined;
}

/** Never throws. */
export function ownedFlows(keys: readonly FlowKey[], parts: OwnedFlowsParts): Ownership[] {
  const { instance, host } = parts;
  const seesAll: { tcp?: boolean; udp?: boolean } = {};
  return keys.map((key): Ownership => {
    const { protocol } = key;
    try {
      const state = protocol === "tcp" ? tcpState(key, parts) : udpState(key, parts);
      if (state === "starting") return { kind: "unknown", reason: `the agent of ${instance} is starting` };
      if (state === "closed") return { kind: "absent" };
      if (state !== undefined) return { kind: "owned", owner: instance, state };
      seesAll[protocol] ??= protocol === "tcp" ? !host.isBypassed() : host.isTracking();
      if (seesAll[protocol]) return { kind: "absent" };
      return {
        kind: "unknown",
        reason: `the kernel of ${instance} does not track all ${protocol.toUpperCase()} flows`,
      };
    } catch (error) {
      return { kind: "unknown", reason: `the agent of ${instance} can't read its kernel: ${error}` };
    }
  });
}

function tcpState(key: FlowKey, { observer }: OwnedFlowsParts): FlowState | "starting" | undefined {
  const lookup = observer.lookUp(key);
  if (lookup === undefined) return "starting";
  const known = observer.known(key);
  // A listing leaves out the sockets that this host has opened since the address moved away.
  return (lookup.listed ?? lookup.socket)?.state ?? (known?.evidence === "ipvs" ? known.state : undefined);
}

function udpState(key: FlowKey, { observer, host, keepsDatagrams }: OwnedFlowsParts): FlowState | undefined {
  const isKept = keepsDatagrams(key);
  if (isKept !== undefined) return isKept ? "open" : "closed";
  const entry = host.readEntry({ protocol: "udp", original: observer.wireEnds(key) });
  // In a drain, a flow may outlast its entry. Without events, the table is only as new as the last snapshot.
  return (entry && flowStateOfConntrack(entry)) ?? (host.isSubscribed() ? observer.known(key)?.state : undefined);
}
