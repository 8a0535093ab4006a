/**
 * A new authority's key reaches the other coordinators through the store, encrypted with the key of the previous authority.
 * So the store's files do not reveal it, and nobody without that key can slip in an authority of their own.
 */
import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from "node:crypto";
import type { Authority } from "../../cluster/authority/certificate.ts";

const cipher = "aes-256-gcm";
const secretBytes = 32;
const nonceBytes = 12;
const authTagLength = 16;

function secretOf({ key, cluster }: Authority): Buffer {
  return Buffer.from(hkdfSync("sha256", key, cluster, "key of the next authority", secretBytes));
}

export function sealKey(next: Authority, previous: Authority): string {
  const nonce = randomBytes(nonceBytes);
  const sealing = createCipheriv(cipher, secretOf(previous), nonce).setAAD(Buffer.from(next.certificate));
  const text = Buffer.concat([sealing.update(next.key), sealing.final()]);
  return Buffer.concat([nonce, sealing.getAuthTag(), text]).toString("base64");
}

/** Undefined: `previous` has not sealed this key for this certificate. */
export function openKey(sealed: string, certificate: string, previous: Authority): string | undefined {
  const bytes = Buffer.from(sealed, "base64");
  try {
    const opening = createDecipheriv(cipher, secretOf(previous), bytes.subarray(0, nonceBytes), { authTagLength });
    opening.setAAD(Buffer.from(certificate)).setAuthTag(bytes.subarray(nonceBytes, nonceBytes + authTagLength));
    return Buffer.concat([opening.update(bytes.subarray(nonceBytes + authTagLength)), opening.final()]).toString();
  } catch {
    return undefined;
  }
}
