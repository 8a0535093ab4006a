/**
 * The phases in which the cluster's authority is replaced, and the members that each waits for. Pure.
 *
 * - `trusting`: all nodes learn the new authority. The old one signs all certificates.
 * - `renewing`: everybody except the coordinators gets a certificate of the new one.
 * - `switching`: coordinators and NATS servers get theirs. They are last, so that a person or host that knows only the old
 *   authority can reach a coordinator and catch up until then.
 * - `ended`: nobody trusts the old authority.
 */
import { isNodeRole, type Role, type Subject } from "../../cluster/authority/role.ts";
import type { RotationPhase } from "../../cluster/rpc/server/rotation-server.ts";
import type { AccessRecords, RecordOf } from "./records.ts";

/** What a member has stored: the new authority, or also a certificate of it. */
export type Progress = "trusts" | "holds";
/** The beginning of a phase, or an operator's decision: the old authority may end, and it may end without late members. */
export type Step = Exclude<RotationPhase, "trusting"> | "permitted" | "forced";

type Member = Subject & { readonly natsKey?: string | undefined };

export const nextPhase = { trusting: "renewing", renewing: "switching", switching: "ended" } as const;
export type OpenPhase = keyof typeof nextPhase;

const demands: Readonly<Record<OpenPhase, { readonly of: (role: Role) => boolean; readonly progress: Progress }>> = {
  trusting: { of: isNodeRole, progress: "trusts" },
  renewing: { of: (role) => role !== "coordinator", progress: "holds" },
  switching: { of: (role) => role === "coordinator", progress: "holds" },
};

export function stepKey(generation: number, step: Step): string {
  return `rotation.${generation}.${step}`;
}

/** A person can have several identities. Each keeps its key for NATS when its certificate is renewed. */
export function progressKey(generation: number, progress: Progress, { role, name, natsKey }: Member): string {
  const member = [role, name, isNodeRole(role) ? "" : (natsKey ?? "")].join(" ");
  return `progress.${generation}.${progress}.${Buffer.from(member).toString("base64url")}`;
}

/** The phase of the change to the authority with this number. Undefined: none is known. */
export function phaseOf(records: AccessRecords, generation: number): RotationPhase | undefined {
  const reached = (["ended", "switching", "renewing"] as const).find((step) => records.has(stepKey(generation, step)));
  return reached ?? (records.has(`successor.${generation}`) ? "trusting" : undefined);
}

/** Whether a member of this role gets its certificates from the new authority. */
export function isIssuedByNew(phase: RotationPhase, role: Role): boolean {
  return phase !== "trusting" && (phase !== "renewing" || role !== "coordinator");
}

/** The valid certificates of the members that have not done what the phase demands. */
export function lateCertificates(
  records: AccessRecords,
  generation: number,
  phase: OpenPhase,
  nowMs: number,
): readonly (readonly [serial: string, record: RecordOf<"certificate">])[] {
  const { of, progress } = demands[phase];
  const has = (done: Progress, member: Member): boolean => records.has(progressKey(generation, done, member));
  return records
    .possiblyValid(nowMs)
    .filter(([, member]) => of(member.role) && !has(progress, member) && !has("holds", member));
}
