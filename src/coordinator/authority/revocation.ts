/** Ends a member's access: its certificates, its tokens, and the gossip key that it knows. */

import { gossipRoles, isNodeRole } from "../../cluster/authority/role.ts";
import { accept, type Result, refuse } from "../../core/api/result.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { refusalToRevoke } from "../control-hosts/plan-changes.ts";
import type { PlanLog } from "../control-hosts/plan-log.ts";
import type { AccessStore } from "./access-store.ts";
import { type AccessRecords, gossipAgeMs, gossipSteps, newGossipKey } from "./records.ts";

export interface RevocationParts {
  readonly records: AccessRecords;
  readonly store: Pick<AccessStore, "create">;
  readonly plans: Pick<PlanLog, "plan">;
  readonly audit: (action: string, entry: Readonly<Record<string, string>>) => void;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Also withdraws the tokens for the name. What has expired is included, because this clock may be ahead. Returns the number of certificates. */
export async function revoke(
  parts: RevocationParts,
  name: string,
  kind: "node" | "user",
  by: string,
): Promise<Result<number>> {
  const { records, store, plans, audit, clock, log } = parts;
  const nowMs = clock.nowMs();
  const isNode = kind === "node";
  const certificates = records
    .unrevoked()
    .filter(([, record]) => record.name === name && isNodeRole(record.role) === isNode);
  const open = isNode ? records.openTokens(0).filter(([, token]) => token.name === name) : [];
  const ofControlHost = isNode ? refusalToRevoke(plans.plan, name, certificates.length > 0) : undefined;
  if (ofControlHost !== undefined) return ofControlHost;
  if (certificates.length + open.length === 0)
    return refuse("UNKNOWN_MEMBER", `no ${kind} ${name} has a valid certificate`);
  const coordinators = records.possiblyValid(nowMs).filter(([, { role }]) => role === "coordinator");
  if (isNode && coordinators.length > 0 && coordinators.every(([, record]) => record.name === name))
    return refuse(
      "WRONG_PHASE",
      `${name} is the only coordinator: add another one first, with  baton nodes add NAME --role control`,
    );
  for (const [id] of open) {
    const withdrawn = await store.create(`used.${id}`, { atMs: nowMs });
    if (!withdrawn.ok) return withdrawn;
  }
  for (const [serial] of certificates) {
    const revoked = await store.create(`revoked.${serial}`, { atMs: nowMs, by });
    if (!revoked.ok) return revoked;
  }
  audit("revoked", { name, by });
  if (certificates.some(([, { role }]) => gossipRoles.includes(role))) {
    const rotated = await rotateGossipKey(parts, by);
    if (!rotated.ok) log.error({ name }, "a revoked node has the gossip key: run  baton gossip rotate-key");
  }
  return accept(certificates.length);
}

/** A rotation begins when the previous one has ended. One that has not begun serves all requests until then. */
export async function rotateGossipKey(
  { records, store, audit, clock }: RevocationParts,
  by: string,
): Promise<Result<number>> {
  const [number = "0", newest] = records.all("gossip").toSorted(([a], [b]) => Number(b) - Number(a))[0] ?? [];
  const nowMs = clock.nowMs();
  const previousMs =
    newest === undefined || number === "1" ? Number.NEGATIVE_INFINITY : nowMs - gossipAgeMs(newest.atMs, nowMs);
  if (previousMs > nowMs) return accept(previousMs + gossipSteps.forgetMs);
  const atMs = Math.max(nowMs, previousMs + gossipSteps.forgetMs);
  const created = await store.create(`gossip.${Number(number) + 1}`, newGossipKey(atMs));
  if (!created.ok) return created;
  audit("gossip-key-rotated", { by });
  return accept(atMs + gossipSteps.forgetMs);
}
