/**
 * Remembers which host has used an ordinary token at this coordinator, so that it can ask again if its answer was lost. The store
 * has only the time of the use. So another coordinator refuses that host, and so does this one after a restart.
 */
import { hashSecret } from "../../cluster/authority/token.ts";
import type { AdmissionRequest } from "../../cluster/rpc/server/authority-server.ts";

/** A further attempt replaces the oldest one. */
const attemptsMax = 1_000;

/** The keys are public, so only the secret proves that the same host asks. */
function keyOf({ token, retrySecret, publicKey, natsKey }: AdmissionRequest): string {
  return hashSecret(JSON.stringify([token, retrySecret, publicKey, natsKey]));
}

export class JoinAttempts {
  readonly #firstAtMs = new Map<string, number>();

  /** When the same host first asked. Undefined: it has not asked before. */
  firstAtMs(request: AdmissionRequest): number | undefined {
    return this.#firstAtMs.get(keyOf(request));
  }

  /** Ignores a request without a secret. */
  add(request: AdmissionRequest, atMs: number): void {
    if (!request.retrySecret) return;
    this.#firstAtMs.set(keyOf(request), atMs);
    const [oldest = ""] = this.#firstAtMs.keys();
    if (this.#firstAtMs.size > attemptsMax) this.#firstAtMs.delete(oldest);
  }

  delete(request: AdmissionRequest): void {
    this.#firstAtMs.delete(keyOf(request));
  }
}
