/**
 * A hook or a cut closes connections, and no undo brings them back. Their clients connect again later, and only that shows whether
 * the new host serves them. This decides how long a drain waits for them, in pairs and in clusters (SPEC V34). Pure.
 */
import type { ClientEvidence, Reason } from "../api/maintenance.ts";

/** The end of an address's last connection at the draining host, after a hook or a cut. A drain at shutdown has none. */
export interface Closing {
  readonly address: string;
  /** `hook` if the drain has used both. */
  readonly by: "hook" | "cut";
  readonly agoMs: number;
}

/** The longest wait for the first client of a host that has answered nobody. */
export const returnMaxMs = 30_000;
/** Busy clients that a hook has sent away connect again within this time, and the agents notice if they fail. */
const reconnectMs = 2_000;

/**
 * - `first`: the new host has answered nobody.
 * - `busy`: it has answered others, or its agent can't tell. It may still fail the clients of the hook.
 * @param evidence of the address's new clients. Undefined: no agent reports them.
 */
export function awaitedClients(
  { by, agoMs }: Omit<Closing, "address">,
  evidence: Pick<ClientEvidence, "outcome" | "counts"> | undefined,
): "first" | "busy" | undefined {
  const { outcome, counts } = evidence ?? {};
  if ((outcome === "none" || outcome === "unproven") && !counts?.answered && agoMs < returnMaxMs) return "first";
  return by === "hook" && agoMs < reconnectMs ? "busy" : undefined;
}

export function returningClients({
  clients = [],
  closings = [],
}: {
  readonly clients?: readonly ClientEvidence[] | undefined;
  readonly closings?: readonly Closing[] | undefined;
}): Reason[] {
  const byAddress = new Map(clients.map((evidence) => [evidence.address, evidence]));
  return closings.flatMap((closing): Reason[] => {
    const { address, by } = closing;
    const evidence = byAddress.get(address);
    const target = evidence?.target ?? "the new host";
    const awaited = awaitedClients(closing, evidence);
    if (awaited === undefined) return [];
    const closed = `${by === "hook" ? "the drainHook" : "a cut"} has closed the connections of ${address}`;
    const text =
      awaited === "first"
        ? `${closed}, and ${target} has answered no client yet. baton waits up to ${returnMaxMs / 1_000} s for one`
        : `${closed}, and their clients are connecting again`;
    const next = "wait longer, or open a connection from a client";
    return [{ cause: "clients-unserved", action: "wait", text, next }];
  });
}
