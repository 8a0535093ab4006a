/** When drains will end. Pure. */
import { isFailing } from "../../../src/core/api/check.ts";
import type { MoveRow, RemapRow } from "./tables.ts";

/**
 * `steady`: the connections don't fall. `ending`: none is left. `shared`: the source still gets new ones. `unchecked`: a check
 * does not pass.
 */
export type Outlook =
  { readonly kind: "estimated" | "deadline"; readonly atMs: number } | { readonly kind: keyof typeof latenessOf };

/** Puts outlooks without a time in order with those that have one. */
const latenessOf = { ending: 0, unknown: 1e20, steady: 2e20, shared: 3e20, unchecked: 4e20 } as const;

export function deadlineAtMs({ policy, phaseAtMs }: RemapRow): number | undefined {
  if (policy.deadlineMs === undefined || phaseAtMs.draining === undefined) return undefined;
  return phaseAtMs.draining + policy.deadlineMs;
}

/** The outlook of the remap or move that will end last. */
export function outlookOf(drains: readonly (RemapRow | MoveRow)[], nowMs: number): Outlook {
  const lateness = (outlook: Outlook): number => ("atMs" in outlook ? outlook.atMs : latenessOf[outlook.kind]);
  const all = drains.map((drain) =>
    "policy" in drain ? outlookOfOne(drain, nowMs) : outlookOfCount(drain.remaining, drain.estimate, nowMs),
  );
  return all.reduce((last, one) => (lateness(one) > lateness(last) ? one : last), { kind: "ending" });
}

function outlookOfOne(remap: RemapRow, nowMs: number): Outlook {
  if (remap.checks?.some(isFailing)) return { kind: "unchecked" };
  const own = outlookOfDrain(remap, nowMs);
  const cutAtMs = remap.policy.onDeadline === "cut" ? deadlineAtMs(remap) : undefined;
  if (cutAtMs === undefined || own.kind === "ending") return own;
  const atMs = Math.max(nowMs, cutAtMs + (remap.policy.cutOverMs ?? 0));
  return "atMs" in own && own.atMs < atMs ? own : { kind: "deadline", atMs };
}

function outlookOfDrain({ phaseAtMs, policy, flows, flowsUnknown, estimate }: RemapRow, nowMs: number): Outlook {
  if (phaseAtMs.draining === undefined || flowsUnknown) return { kind: "unknown" };
  if ((policy.sharePercent ?? 100) < 100) return { kind: "shared" };
  return outlookOfCount(flows.remaining, estimate, nowMs);
}

function outlookOfCount(remaining: number, estimate: RemapRow["estimate"], nowMs: number): Outlook {
  if (remaining === 0) return { kind: "ending" };
  if (estimate === undefined) return { kind: "unknown" };
  if (estimate.endsAtMs === undefined) return { kind: "steady" };
  return { kind: "estimated", atMs: Math.max(nowMs, estimate.endsAtMs) };
}
