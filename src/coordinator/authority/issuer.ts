/**
 * Issues the certificates of members, each with its record. This clock may be wrong. So a certificate begins with the oldest
 * known one of a node, and a renewal never shortens the validity.
 */

import { isNodeRole, type Subject } from "../../cluster/authority/role.ts";
import { accept, type Result } from "../../core/api/result.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { AccessStore } from "./access-store.ts";
import type { AccessRecords, RecordOf } from "./records.ts";
import type { SigningKeys } from "./signing-keys.ts";

export interface IssuerOptions {
  readonly keys: SigningKeys;
  readonly records: AccessRecords;
  readonly store: Pick<AccessStore, "create">;
  readonly clock: Clock;
}

interface Signing {
  readonly subject: Subject;
  readonly publicKey: string;
  readonly natsKey: string | undefined;
  readonly names: readonly string[];
  /** When the certificate expires that this one replaces. */
  readonly replacedUntilMs?: number | undefined;
}

interface Signed {
  readonly certificate: string;
  readonly recordKey: string;
  readonly record: RecordOf<"certificate">;
}

const dayMs = 86_400_000;
/** A host that was off for longer joins again with a new token. */
export const nodeLifetimeMs = 30 * dayMs;
export const userLifetimeMs = 365 * dayMs;

export class Issuer {
  readonly #options: IssuerOptions;

  constructor(options: IssuerOptions) {
    this.#options = options;
  }

  /** Signs the certificate and stores its record. */
  async issue(signing: Signing): Promise<Result<string>> {
    const { certificate, recordKey, record } = await this.sign(signing);
    const stored = await this.#options.store.create(recordKey, record);
    return stored.ok ? accept(certificate) : stored;
  }

  /** The caller must keep the record. */
  async sign({ subject: { role, name }, publicKey, natsKey, names, replacedUntilMs = 0 }: Signing): Promise<Signed> {
    const { issue } = await import("../../cluster/authority/certificate.ts");
    const nowMs = this.#options.clock.nowMs();
    const lifetimeMs = isNodeRole(role) ? nodeLifetimeMs : userLifetimeMs;
    const validFromMs = this.#options.records
      .all("certificate")
      .filter(([, record]) => isNodeRole(record.role))
      .reduce((oldestMs, [, { atMs }]) => Math.min(oldestMs, atMs), nowMs);
    const covers = { validFromMs, expiresAtMs: replacedUntilMs };
    const request = { subject: { role, name }, publicKey, addresses: names, nowMs, lifetimeMs, covers };
    const { certificate, serial, expiresAtMs } = await issue(this.#options.keys.issuerFor(role), request);
    const record: RecordOf<"certificate"> = { role, name, atMs: nowMs, expiresAtMs, ...(natsKey && { natsKey }) };
    return { certificate, recordKey: `certificate.${serial}`, record };
  }
}
