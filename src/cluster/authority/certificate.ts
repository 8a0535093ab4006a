/**
 * The cluster's certificate authority: creates it, and issues certificates that name a role and a name as
 * baton://CLUSTER/ROLE/NAME. Only coordinators and `baton init` need this file, because its library takes time to load.
 */
import "./reflect-metadata.ts";
import { createPrivateKey, createPublicKey, randomBytes, webcrypto } from "node:crypto";
import { isIP } from "node:net";
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
} from "@peculiar/x509";
import { createKeyPair } from "./key-pair.ts";
import type { Subject } from "./role.ts";
import { subjectUri } from "./subject.ts";
import { authorityName, certificateOfKey } from "./trusted-authorities.ts";
import { authorityLifetimeMs, lastingValidity, type Validity } from "./validity.ts";

const algorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const serverUse = "1.3.6.1.5.5.7.3.1";
const clientUse = "1.3.6.1.5.5.7.3.2";
/** Clocks of hosts may differ by this much. */
const clockDifferenceMs = 3_600_000;
const serialBytes = 16;

export interface Authority {
  readonly cluster: string;
  /** PEM, like the key. */
  readonly certificate: string;
  readonly key: string;
}

export interface CertificateRequest {
  readonly subject: Subject;
  /** PEM. */
  readonly publicKey: string;
  /** IP addresses and host names of a server, which standard clients check. */
  readonly addresses?: readonly string[];
  readonly nowMs: number;
  readonly lifetimeMs: number;
  /** The certificate is valid during this time too. */
  readonly covers?: Validity;
}

export interface Issued {
  readonly certificate: string;
  readonly serial: string;
  readonly expiresAtMs: number;
}

/** `generation`: 1 for a cluster's first authority. */
export async function createAuthority(cluster: string, nowMs: number, generation = 1): Promise<Authority> {
  const { key } = createKeyPair();
  const { validFromMs, expiresAtMs } = lastingValidity(nowMs, authorityLifetimeMs);
  const certificate = await selfSigned(key, {
    subject: `CN=${authorityName(cluster, generation)}`,
    notBefore: new Date(validFromMs),
    notAfter: new Date(expiresAtMs),
  });
  return { cluster, certificate, key };
}

/** Another certificate of the same authority. What the authority has signed is valid with either. */
export async function withKeyIdentifiers({ certificate, key }: Authority): Promise<string> {
  return await selfSigned(key, new X509Certificate(certificate));
}

async function selfSigned(
  key: string,
  { subject, notBefore, notAfter }: Pick<X509Certificate, "subject" | "notBefore" | "notAfter">,
): Promise<string> {
  const keys = { privateKey: await signingKey(key), publicKey: await verifyingKey(key) };
  const certificate = await X509CertificateGenerator.createSelfSigned({
    ...{ name: subject, notBefore, notAfter, keys },
    serialNumber: newSerial(),
    signingAlgorithm: algorithm,
    extensions: [
      new BasicConstraintsExtension(true, 0, true),
      new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
      ...(await keyIdentifiers(key, key)),
    ],
  });
  return certificate.toString("pem");
}

async function keyIdentifiers(subjectKey: string, authorityKey: string) {
  return [
    await SubjectKeyIdentifierExtension.create(await verifyingKey(subjectKey)),
    await AuthorityKeyIdentifierExtension.create(await verifyingKey(authorityKey)),
  ];
}

/** Throws if the public key is not valid. */
export async function issue({ cluster, certificate, key }: Authority, request: CertificateRequest): Promise<Issued> {
  const { subject, publicKey, addresses = [], nowMs, lifetimeMs, covers } = request;
  const serialNumber = newSerial();
  const validFromMs = Math.max(0, Math.min(nowMs, covers?.validFromMs ?? nowMs) - clockDifferenceMs);
  const expiresAtMs = Math.max(nowMs + lifetimeMs, covers?.expiresAtMs ?? 0);
  const names = [
    { type: "url" as const, value: subjectUri(cluster, subject) },
    ...addresses.map((value) => ({ type: isIP(value) === 0 ? ("dns" as const) : ("ip" as const), value })),
  ];
  const issued = await X509CertificateGenerator.create({
    serialNumber,
    // Some clients take the common name for a host name, and a member's name can be one.
    subject: `OU=${subject.name}, CN=baton ${subject.role}`,
    issuer: new X509Certificate(certificateOfKey(certificate, key)).subject,
    notBefore: new Date(validFromMs),
    notAfter: new Date(expiresAtMs),
    signingAlgorithm: algorithm,
    signingKey: await signingKey(key),
    publicKey: await verifyingKey(publicKey),
    extensions: [
      new BasicConstraintsExtension(false, undefined, true),
      new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
      new ExtendedKeyUsageExtension([serverUse, clientUse]),
      new SubjectAlternativeNameExtension(names),
      ...(await keyIdentifiers(publicKey, key)),
    ],
  });
  return { certificate: issued.toString("pem"), serial: serialNumber.toUpperCase(), expiresAtMs };
}

/** The first byte is from 0x40 to 0x7f, so that the number is positive and has no leading zeros. */
function newSerial(): string {
  const bytes = randomBytes(serialBytes);
  bytes[0] = ((bytes[0] ?? 0) & 0x3f) | 0x40;
  return bytes.toString("hex");
}

async function signingKey(pem: string) {
  const der = createPrivateKey(pem).export({ type: "pkcs8", format: "der" });
  return await webcrypto.subtle.importKey("pkcs8", der, algorithm, false, ["sign"]);
}

async function verifyingKey(pem: string) {
  const der = createPublicKey(pem).export({ type: "spki", format: "der" });
  return await webcrypto.subtle.importKey("spki", der, algorithm, true, ["verify"]);
}
