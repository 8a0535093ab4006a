/** Keys of certificates: ECDSA with the curve P-256. */
import { generateKeyPairSync } from "node:crypto";

export interface KeyPair {
  /** PEM, like the public key. */
  readonly key: string;
  readonly publicKey: string;
}

export function createKeyPair(): KeyPair {
  const { privateKey, publicKey } = generateKeyPairSync("ec", {
    namedCurve: "prime256v1",
    privateKeyEncoding: { type: "pkcs8", format: "pem" },
    publicKeyEncoding: { type: "spki", format: "pem" },
  });
  return { key: privateKey, publicKey };
}
