/** The tokens with which hosts join. Each admits one host. */

import type { Subject } from "../../cluster/authority/role.ts";
import {
  createToken,
  formatToken,
  hashSecret,
  matchesSecret,
  tokenLifetimeMaxMs,
  unusableName,
} from "../../cluster/authority/token.ts";
import type { AdmissionRequest, CreatedToken } from "../../cluster/rpc/server/authority-server.ts";
import type { Cause } from "../../core/api/cause.ts";
import { accept, type Failure, type Result, refuse } from "../../core/api/result.ts";
import type { Clock } from "../../runtime/clock.ts";
import { type AccessStore, notRead } from "./access-store.ts";
import { JoinAttempts } from "./join-attempts.ts";
import type { AccessRecords } from "./records.ts";
import type { SigningKeys } from "./signing-keys.ts";

export interface TokensOptions {
  readonly keys: SigningKeys;
  readonly records: AccessRecords;
  readonly store: Pick<AccessStore, "create">;
  readonly audit: (action: string, entry: Readonly<Record<string, string>>) => void;
  readonly clock: Clock;
}

/** Clocks that differ by more would make certificates invalid for others. */
const clockDifferenceMaxMs = 300_000;
/** Anybody can send requests that are refused, so the audit gets at most one of them within this time. */
const refusedIntervalMs = 10_000;
const unknownToken = "the token is not known: create one with  baton nodes add NAME --role ROLE";

export class Tokens {
  readonly #options: TokensOptions;
  readonly #attempts = new JoinAttempts();
  #refusedAtMs = Number.NEGATIVE_INFINITY;

  constructor(options: TokensOptions) {
    this.#options = options;
  }

  async create(
    { role, name }: Subject,
    lifetimeMs: number,
    by: string,
  ): Promise<Result<Omit<CreatedToken, "endpoint">>> {
    const { keys, store, audit, clock } = this.#options;
    const token = createToken({ role, name }, keys.current.certificate);
    const expiresAtMs = clock.nowMs() + lifetimeMs;
    const created = await store.create(`token.${token.id}`, {
      role,
      name,
      secretHash: hashSecret(token.secret),
      expiresAtMs,
    });
    if (!created.ok) return created;
    audit("token-created", { name, role, by });
    return accept({ token: formatToken(token), expiresAtMs });
  }

  /** Marks the token as used, and returns whom it admits. */
  async redeem(request: AdmissionRequest): Promise<Result<Subject>> {
    const { records, clock } = this.#options;
    const refused = (reason: string): Failure => this.refuse(request.token, reason);
    const token = records.get("token", request.token);
    if (token === undefined) return refused(unknownToken);
    const refusal = this.authenticate(request, token.secretHash);
    if (refusal !== undefined) return refusal;
    const nameFault = unusableName(token);
    if (nameFault !== undefined) return refused(nameFault);
    const newToken = `create another one with  baton nodes add ${token.name} --role ${token.role}`;
    const nowMs = clock.nowMs();
    if (token.expiresAtMs > nowMs + tokenLifetimeMaxMs + clockDifferenceMaxMs)
      return refused(`the token was created by a clock that was ahead: ${newToken}`);
    if (token.expiresAtMs <= nowMs) return refused(`the token has expired: ${newToken}`);
    const isOwn = await this.#use(request, nowMs);
    if (!isOwn.ok) return isOwn;
    if (!isOwn.value) return refused(`the token was used already: ${newToken}`);
    return accept({ role: token.role, name: token.name });
  }

  /** Returns whether this host has used the token, now or in an earlier call, and was not revoked since. */
  async #use(request: AdmissionRequest, nowMs: number): Promise<Result<boolean>> {
    const { records, store } = this.#options;
    const firstAtMs = this.#attempts.firstAtMs(request);
    if (!records.has(`used.${request.token}`)) {
      const atMs = firstAtMs ?? nowMs;
      // A write may succeed although the store does not confirm it.
      this.#attempts.add(request, atMs);
      const created = await store.create(`used.${request.token}`, { atMs });
      if (!created.ok) return created;
      if (created.value === "created") return accept(true);
      if (firstAtMs === undefined) this.#attempts.delete(request);
    }
    if (firstAtMs === undefined) return accept(false);
    const used = records.get("used", request.token);
    if (used === undefined) return notRead;
    const isRevoked = records
      .all("revoked")
      .some(([id]) => records.get("certificate", id)?.natsKey === request.natsKey);
    return accept(used.atMs === firstAtMs && !isRevoked);
  }

  /** Refuses a wrong secret, and a host with a wrong clock. */
  authenticate({ token, secret, nowMs }: AdmissionRequest, secretHash: string): Failure | undefined {
    if (!matchesSecret(secret, secretHash)) return this.refuse(token, unknownToken);
    const offMs = nowMs - this.#options.clock.nowMs();
    if (Math.abs(offMs) <= clockDifferenceMaxMs) return undefined;
    const reason = `the clock of the joining host is ${clockText(offMs)}: set it, and use the token again`;
    return this.refuse(token, reason, "clock");
  }

  /** Also tells the audit. */
  refuse(token: string, reason: string, cause?: Cause): Failure {
    const { audit, clock } = this.#options;
    const atMs = clock.nowMs();
    if (Math.abs(atMs - this.#refusedAtMs) >= refusedIntervalMs) {
      this.#refusedAtMs = atMs;
      audit("refused", { by: `token ${token}`, call: "baton.v1.AuthorityService/Join", reason });
    }
    return refuse("ACCESS_DENIED", reason, cause);
  }
}

function clockText(offMs: number): string {
  const minutes = Math.round(Math.abs(offMs) / 60_000);
  return `${minutes} minutes ${offMs > 0 ? "ahead" : "behind"}`;
}
