/**
 * Decides whether a reusable token admits a host under the name that it asks for. Pure.
 *
 * Each such join is an *admission*, and the admissions are numbered. A coordinator stores one under the number after the
 * highest that it knows. The store accepts each number once, so every decision has considered all earlier ones.
 */
import { reusableLifetimeMaxMs } from "../../cluster/authority/reusable-token.ts";
import { isNodeRole } from "../../cluster/authority/role.ts";
import { hostNameOf } from "../../core/api/control-host.ts";
import { nameFault } from "../../core/api/name.ts";
import { counted } from "../../core/api/units.ts";
import type { AccessRecords, RecordOf } from "./records.ts";

export type Admission = RecordOf<"admission">;

export type Applicant = Pick<Admission, "token" | "name" | "natsKey" | "keyHash">;

export type JoinVerdict =
  | { readonly kind: "new" }
  /** The host was admitted with the same keys, and has not received the answer. */
  | { readonly kind: "repeated" }
  /** The keys are those of a host that was revoked, or of another host. */
  | { readonly kind: "used-keys" }
  | { readonly kind: "refused"; readonly reason: string };

/** The `by` of the revocations and audit entries with which the leader forgets a host. */
export const forgetter = "absence";

/** Every member keeps a list of all revocations. This bounds it if a group replaces its hosts in a loop. */
export const admissionsMax = 5_000;
/** The clock that has created a token may have been this far ahead. */
const aheadMaxMs = 86_400_000;

const anotherToken = "create another one with  baton nodes add-token";

export function nextAdmissionKey(records: AccessRecords): string {
  return `admission.${records.lastAdmission() + 1}`;
}

/** The admissions that have not ended. */
export function openAdmissions(records: AccessRecords): readonly Admission[] {
  return records.all("admission").flatMap(([, one]) => (records.has(`departure.${one.id}`) ? [] : one));
}

/** The open admissions, without those of revoked hosts. They count towards the limits of their tokens. */
export function countedAdmissions(records: AccessRecords): readonly Admission[] {
  const keysOf = (all: ReturnType<AccessRecords["unrevoked"]>) => new Set(all.map(([, { natsKey }]) => natsKey));
  const [issued, unrevoked] = [keysOf(records.all("certificate")), keysOf(records.unrevoked())];
  return openAdmissions(records).filter(({ natsKey }) => unrevoked.has(natsKey) || !issued.has(natsKey));
}

export function tokenState(records: AccessRecords, id: string, nowMs: number): "valid" | "expired" | "revoked" {
  if (records.has(`used.${id}`)) return "revoked";
  return (records.get("reusable", id)?.expiresAtMs ?? 0) > nowMs ? "valid" : "expired";
}

/** `nodes`: the names in the inventory. A host may be there without a certificate. */
export function judgeJoin(
  records: AccessRecords,
  nodes: Pick<ReadonlySet<string>, "has">,
  applicant: Applicant,
  nowMs: number,
): JoinVerdict {
  const { token: id, name, natsKey, keyHash } = applicant;
  const refused = (reason: string): JoinVerdict => ({ kind: "refused", reason });
  const token = records.get("reusable", id);
  const state = tokenState(records, id, nowMs);
  if (token === undefined || state !== "valid")
    return refused(`the token ${state === "revoked" ? "is revoked" : "has expired"}: ${anotherToken}`);
  if (token.expiresAtMs > nowMs + reusableLifetimeMaxMs + aheadMaxMs)
    return refused(`the token was created by a clock that was ahead: ${anotherToken}`);
  const present = countedAdmissions(records).filter((one) => one.token === id);
  if (present.some((one) => one.name === name && one.natsKey === natsKey && one.keyHash === keyHash))
    return { kind: "repeated" };
  const known = [...records.all("admission"), ...records.all("certificate")];
  if (known.some(([, one]) => one.natsKey === natsKey)) return { kind: "used-keys" };
  const fault = unsuitableName(name, token.prefix) ?? takenName(records, nodes, name, nowMs);
  if (fault !== undefined) return refused(`${fault}: choose another name with --name`);
  if (present.length >= token.limit)
    return refused(
      `the token has reached its limit of ${counted(token.limit, "host")}: remove one with  baton nodes remove NAME  or wait until a dead one is forgotten`,
    );
  if (records.all("admission").length >= admissionsMax)
    return refused(
      `the cluster has records of ${admissionsMax} joins with reusable tokens, and keeps each for 30 days after its host has left: use  baton nodes add NAME  until then`,
    );
  return { kind: "new" };
}

function unsuitableName(name: string, prefix: string): string | undefined {
  const expected = nameFault(name, "node");
  if (expected !== undefined) return `the name of a host has ${expected}`;
  if (!name.startsWith(prefix)) return `the token is for names that begin with ${prefix}, and ${name} does not`;
  return hostNameOf(name) === name ? undefined : `${name} has the form of the name of a control host's service`;
}

/** Only the name of a forgotten host is free again: its certificates are revoked, and no record of the leader has it. */
function takenName(
  records: AccessRecords,
  nodes: Pick<ReadonlySet<string>, "has">,
  name: string,
  nowMs: number,
): string | undefined {
  const revokers = records
    .all("certificate")
    .filter(([, one]) => isNodeRole(one.role) && hostNameOf(one.name) === name)
    .map(([serial]) => records.get("revoked", serial)?.by);
  const exists = `a host with the name ${name} exists`;
  if (revokers.includes(undefined)) return exists;
  if (revokers.some((by) => by !== forgetter)) return `an administrator has revoked the host ${name}`;
  if (nodes.has(name) || openAdmissions(records).some((one) => one.name === name)) return exists;
  // Used tokens too, because the certificate is stored a moment later.
  const isInvited = records.all("token").some(([, one]) => hostNameOf(one.name) === name && one.expiresAtMs > nowMs);
  return isInvited ? `another token was created for the name ${name}` : undefined;
}
