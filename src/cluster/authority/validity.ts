/** When certificates are valid. Dates are milliseconds since the Unix epoch. */
import { X509Certificate } from "node:crypto";
import type { CertificateFault } from "../../core/api/status.ts";

export interface Validity {
  readonly validFromMs: number;
  readonly expiresAtMs: number;
}

/** Ten years. */
export const authorityLifetimeMs = 3_650 * 86_400_000;

/** A clock that shows an earlier date is wrong. */
const earliestDateMs = Date.UTC(2026, 0, 1);

/** For a certificate that lasts for years. It stays valid when the clock of its issuer is corrected. */
export function lastingValidity(nowMs: number, lifetimeMs: number): Validity {
  return { validFromMs: 0, expiresAtMs: Math.max(nowMs, earliestDateMs) + lifetimeMs };
}

export function validityOf(certificate: string | Buffer): Validity {
  const { validFrom, validTo } = new X509Certificate(certificate);
  return { validFromMs: Date.parse(validFrom), expiresAtMs: Date.parse(validTo) };
}

/** Undefined: the certificate is valid at that time. */
export function faultAt({ validFromMs, expiresAtMs }: Validity, nowMs: number): CertificateFault | undefined {
  if (expiresAtMs <= nowMs) return "expired";
  return nowMs < validFromMs ? "not-yet-valid" : undefined;
}

/** Whether the text contains a code with which OpenSSL refuses a certificate for its dates. */
export function isDateCode(text: string): boolean {
  return /\bCERT_(?:HAS_EXPIRED|NOT_YET_VALID)\b/.test(text);
}
