/** The certificate with which a NATS server proves itself to its peers. It signs itself, and the plan says whose it is. */
import "../../cluster/authority/reflect-metadata.ts";
import { KeyObject, webcrypto } from "node:crypto";
import {
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  SubjectAlternativeNameExtension,
  X509CertificateGenerator,
} from "@peculiar/x509";
import { lastingValidity } from "../../cluster/authority/validity.ts";

const algorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const dayMs = 86_400_000;
/** The certificate ends when its host is removed. */
const lifetimeMs = 36_500 * dayMs;

/** Both parts are PEM. */
export async function createRouteCertificate(
  address: string,
  nowMs: number,
): Promise<{ readonly certificate: string; readonly key: string }> {
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
  const { validFromMs, expiresAtMs } = lastingValidity(nowMs, lifetimeMs);
  const certificate = await X509CertificateGenerator.createSelfSigned({
    name: `CN=baton routes of ${address}`,
    notBefore: new Date(validFromMs),
    notAfter: new Date(expiresAtMs),
    signingAlgorithm: algorithm,
    keys,
    extensions: [
      new ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth, ExtendedKeyUsage.clientAuth]),
      new SubjectAlternativeNameExtension([{ type: "ip", value: address }]),
    ],
  });
  const key = KeyObject.from(keys.privateKey).export({ type: "pkcs8", format: "pem" }).toString();
  return { certificate: certificate.toString("pem"), key };
}
