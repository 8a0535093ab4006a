/**
 * Replaces the cluster's authority while all members run; rotation-phases.ts has the phases. Members report what they have
 * stored. Every coordinator begins the next phase when nobody is late, and the first record of that counts.
 */

import { gossipRoles, isNodeRole, type Subject } from "../../cluster/authority/role.ts";
import { generationOf } from "../../cluster/authority/trusted-authorities.ts";
import type {
  Awaited,
  MemberProgress,
  RotationApi,
  RotationOrder,
  RotationView,
} from "../../cluster/rpc/server/rotation-server.ts";
import { accept, type Result, refuse } from "../../core/api/result.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { nextPulse } from "../../runtime/pulse.ts";
import type { AccessStore } from "./access-store.ts";
import type { AccessRecords } from "./records.ts";
import {
  isIssuedByNew,
  lateCertificates,
  nextPhase,
  type OpenPhase,
  progressKey,
  type Step,
  stepKey,
} from "./rotation-phases.ts";
import { sealKey } from "./sealed-key.ts";
import type { SigningKeys } from "./signing-keys.ts";

export interface RotationOptions {
  readonly keys: SigningKeys;
  readonly records: AccessRecords;
  readonly store: Pick<AccessStore, "create">;
  /** The NATS servers that answer with a certificate of another authority than this one. */
  readonly natsOutside: (authority: string) => Promise<readonly string[]>;
  readonly rotateGossipKey: (by: string) => Promise<Result<number>>;
  readonly audit: (action: string, entry: Readonly<Record<string, string>>) => void;
  readonly clock: Clock;
  readonly log: Logger;
}

const checkMs = 1_000;
/** A hosted tracker and the thread of a lease read the identity's file up to 12.5 s after it has changed. */
export const settleMs = 15_000;
/** After `--force`, a phase ends when no member has reported for this long. A running node asks at least three times. */
export const patienceMs = 40_000;
/** Each record makes every coordinator apply all records. Nodes that are not served ask again after 10 s. */
const servedPerSecondMax = 10;

export class Rotation implements RotationApi {
  readonly #options: RotationOptions;
  /** What the rotation waits for, and since when by the monotonic clock. */
  #waiting = { for: "", sinceMs: 0 };
  #served = { second: 0, members: 0 };

  constructor(options: RotationOptions) {
    this.#options = options;
  }

  /** Runs until the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    const { clock, log } = this.#options;
    while (!signal.aborted) {
      await this.advance().catch((error: unknown) => log.error({ error }, "could not go on replacing the CA"));
      await nextPulse(clock, checkMs, signal).catch(() => undefined);
    }
  }

  async order({ begin, finish, force }: RotationOrder, by: string): Promise<Result<RotationView>> {
    const { keys } = this.#options;
    const begun =
      begin && keys.rotation?.phase === "ended" ? await this.#begin(keys.rotation.generation + 1, by) : null;
    if (begun?.ok === false) return begun;
    const { rotation } = keys;
    if (rotation === undefined)
      return refuse("STORE_UNAVAILABLE", "this coordinator has not read the store; try again");
    const { generation, phase } = rotation;
    if (phase === "ended") return accept({ generation, phase, awaited: [], isHeld: false });
    const decisions = [...(finish || force ? ["permitted" as const] : []), ...(force ? ["forced" as const] : [])];
    for (const step of decisions) {
      const taken = await this.#take(generation, step, by);
      if (!taken.ok) return taken;
    }
    return accept(await this.#view(generation, phase));
  }

  async underWay(): Promise<RotationView | undefined> {
    const { generation = 0, phase = "ended" } = this.#options.keys.rotation ?? {};
    return phase === "ended" ? undefined : await this.#view(generation, phase);
  }

  async #view(generation: number, phase: OpenPhase): Promise<RotationView> {
    const isHeld = !this.#has(generation, "permitted");
    return { generation, phase, awaited: await this.#awaited(generation, phase), isHeld };
  }

  async report(caller: Subject, { serial, trusted, issuer }: MemberProgress): Promise<Result<boolean>> {
    const { keys, records } = this.#options;
    const { generation = 0, phase = "ended" } = keys.rotation ?? {};
    const member = records.get("certificate", serial);
    if (phase === "ended" || trusted < generation || member?.name !== caller.name || member.role !== caller.role)
      return accept(false);
    const mayServe = (): boolean => !isNodeRole(caller.role) || this.#mayServe();
    if (issuer < generation && isIssuedByNew(phase, caller.role)) return accept(mayServe());
    const key = progressKey(generation, issuer < generation ? "trusts" : "holds", member);
    if (records.has(key) || !mayServe()) return accept(false);
    const stored = await this.#store(key, {});
    return stored.ok ? accept(false) : stored;
  }

  /** A person gets both authorities with the first certificate, and may not run a command soon. A node reports for itself. */
  async notePerson(person: Subject & { readonly natsKey: string | undefined }, certificate: string): Promise<void> {
    const { generation = 0, phase = "ended" } = this.#options.keys.rotation ?? {};
    if (phase !== "ended" && generationOf(certificate) === generation)
      await this.#store(progressKey(generation, "holds", person), {});
  }

  /** Begins the next phase if it is due. */
  async advance(): Promise<void> {
    const { keys, clock } = this.#options;
    const { generation = 0, phase = "ended" } = keys.rotation ?? {};
    if (phase === "ended") return;
    const awaited = await this.#awaited(generation, phase);
    const isForced = this.#has(generation, "forced");
    const state = JSON.stringify([generation, phase, isForced, awaited]);
    if (state !== this.#waiting.for) this.#waiting = { for: state, sinceMs: clock.monotonicMs() };
    // With the old certificate, a NATS server would be lost to all members.
    if (awaited.some(({ kind }) => kind === "nats") || (awaited.length > 0 && !isForced)) return;
    if (phase === "renewing" && !this.#has(generation, "permitted")) return;
    const waitMs = awaited.length > 0 ? patienceMs : phase === "renewing" ? 0 : settleMs;
    if (clock.monotonicMs() - this.#waiting.sinceMs < waitMs) return;
    if (phase !== "trusting" && !(await this.#exclude(generation, phase)).ok) return;
    await this.#take(generation, nextPhase[phase], this.#by(generation));
  }

  async #begin(generation: number, by: string): Promise<Result<unknown>> {
    const { keys, records, audit, clock } = this.#options;
    const { createAuthority } = await import("../../cluster/authority/certificate.ts");
    const previous = keys.current;
    const next = await createAuthority(previous.cluster, clock.nowMs(), generation);
    const record = {
      certificate: next.certificate,
      previous: previous.certificate,
      sealedKey: sealKey(next, previous),
    };
    if (records.has(`successor.${generation}`) && keys.rotation?.generation !== generation)
      return refuse("WRONG_PHASE", `the store has a record successor.${generation} that this CA has not made`);
    const stored = await this.#store(`successor.${generation}`, { ...record, by });
    if (stored.ok && stored.value === "taken" && keys.rotation?.generation !== generation)
      return refuse("WRONG_PHASE", "another coordinator has just begun to replace the CA: run the command again");
    if (stored.ok && stored.value === "created") audit("authority-rotation-begun", { by });
    return stored;
  }

  async #take(generation: number, step: Step, by: string): Promise<Result<unknown>> {
    const { records, audit, log } = this.#options;
    if (this.#has(generation, step)) return accept(undefined);
    const ended = step === "ended" && { retired: records.get("successor", String(generation))?.previous };
    const stored = await this.#store(stepKey(generation, step), { by, ...ended });
    if (!stored.ok || stored.value === "taken") return stored;
    log.info({ generation, step }, "went on replacing the CA");
    if (step === "ended") audit("authority-rotated", { by });
    return stored;
  }

  /** Revokes the members and withdraws the tokens that a forced rotation leaves behind, so that NATS refuses them too. */
  async #exclude(generation: number, phase: OpenPhase): Promise<Result<unknown>> {
    const { records, audit, rotateGossipKey, clock } = this.#options;
    const by = this.#by(generation);
    const late = lateCertificates(records, generation, phase, clock.nowMs());
    const tokens = phase === "renewing" ? records.openTokens(clock.nowMs()) : [];
    // A token may have been created since the last check.
    if (late.length + tokens.length > 0 && !this.#has(generation, "forced")) return refuse("WRONG_PHASE", "too early");
    const coordinators = records.possiblyValid(clock.nowMs()).filter(([, { role }]) => role === "coordinator");
    if (phase === "switching" && late.length === coordinators.length) return refuse("WRONG_PHASE", "too early");
    for (const [id] of tokens) {
      const withdrawn = await this.#store(`used.${id}`, {});
      if (!withdrawn.ok) return withdrawn;
    }
    for (const [serial, { name }] of late) {
      const revoked = await this.#store(`revoked.${serial}`, { by });
      if (!revoked.ok) return revoked;
      if (revoked.value === "created") audit("revoked", { name, by });
    }
    return late.some(([, { role }]) => gossipRoles.includes(role)) ? await rotateGossipKey(by) : accept(undefined);
  }

  async #awaited(generation: number, phase: OpenPhase): Promise<readonly Awaited[]> {
    const { keys, records, natsOutside, clock } = this.#options;
    const nowMs = clock.nowMs();
    const late = lateCertificates(records, generation, phase, nowMs).map(([, member]) => member);
    const members = new Map(late.map(({ role, name }) => [`${role} ${name}`, { kind: "member", role, name } as const]));
    // Until the coordinators switch, tokens have the hash of the old authority.
    const tokens = phase === "renewing" ? records.openTokens(nowMs) : [];
    const servers = phase === "switching" ? await natsOutside(keys.current.certificate) : [];
    return [
      ...members.values(),
      ...tokens.map(([, { role, name }]) => ({ kind: "token", role, name }) as const),
      ...servers.map((name) => ({ kind: "nats", role: "", name }) as const),
    ];
  }

  #mayServe(): boolean {
    const second = Math.floor(this.#options.clock.monotonicMs() / 1_000);
    if (second !== this.#served.second) this.#served = { second, members: 0 };
    return this.#served.members++ < servedPerSecondMax;
  }

  /** Who has made the latest decision. */
  #by(generation: number): string {
    const { records } = this.#options;
    const decision =
      records.get("rotation", `${generation}.forced`) ?? records.get("rotation", `${generation}.permitted`);
    return (decision ?? records.get("successor", String(generation)))?.by ?? "";
  }

  #has(generation: number, step: Step): boolean {
    return this.#options.records.has(stepKey(generation, step));
  }

  #store(key: string, record: object): Promise<Result<"created" | "taken">> {
    return this.#options.store.create(key, { ...record, atMs: this.#options.clock.nowMs() });
  }
}
