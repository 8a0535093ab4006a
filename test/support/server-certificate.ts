/** Certificates for the TLS servers of tests. openssl can't make one that has expired. */
import "reflect-metadata";
import { KeyObject, webcrypto } from "node:crypto";
import { X509CertificateGenerator } from "@peculiar/x509";

const algorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const dayMs = 86_400_000;

/** Returns a key and its self-signed certificate as one PEM text. */
export async function serverCertificate(state: "valid" | "expired"): Promise<string> {
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
  const certificate = await X509CertificateGenerator.createSelfSigned({
    name: "CN=other",
    notBefore: new Date(Date.now() - 2 * dayMs),
    notAfter: new Date(Date.now() + (state === "valid" ? dayMs : -dayMs)),
    signingAlgorithm: algorithm,
    keys,
  });
  return `${KeyObject.from(keys.privateKey).export({ type: "pkcs8", format: "pem" })}${certificate.toString("pem")}\n`;
}
