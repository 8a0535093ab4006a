/**
 * The authorities that a member trusts, as the field `authority` of its identity has them: one certificate in PEM, or two
 * while the authority is replaced. Nodes also get a line `retired TIME CERTIFICATE` for each authority that has ended lately,
 * to check the flow events from before its end. Readers of PEM skip such lines.
 */
import { createPrivateKey, X509Certificate } from "node:crypto";

export interface EndedAuthority {
  /** PEM. */
  readonly certificate: string;
  readonly endedAtMs: number;
}

export interface Authorities {
  /** PEM. */
  readonly trusted: readonly string[];
  readonly ended: readonly EndedAuthority[];
}

const pemForm = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;
const endedForm = /^retired (\d{1,15}) ([A-Za-z0-9+/=]+)$/gm;

export function parseAuthorities(text: string): Authorities {
  const ended = [...text.matchAll(endedForm)].map(([, time, der = ""]) => ({
    certificate: new X509Certificate(Buffer.from(der, "base64")).toString().trim(),
    endedAtMs: Number(time),
  }));
  return { trusted: text.match(pemForm) ?? [], ended };
}

export function formatAuthorities({ trusted, ended }: Authorities): string {
  const lines = ended.map(({ certificate, endedAtMs }) => {
    return `retired ${endedAtMs} ${new X509Certificate(certificate).raw.toString("base64")}`;
  });
  return [...trusted.map((pem) => pem.trim()), ...lines].join("\n");
}

/** The common name of a cluster's authority. The first one has the number 1, and each successor the next. */
export function authorityName(cluster: string, generation: number): string {
  return `baton authority ${generation === 1 ? "" : `${generation} `}of ${cluster}`;
}

/** The number of the authority that has signed the certificate. An authority signs its own. */
export function generationOf(certificate: string): number {
  return Number(/^CN=baton authority (\d+) of /.exec(new X509Certificate(certificate).issuer)?.[1] ?? 1);
}

/** The oldest and the newest trusted authority. */
export function generationsIn(text: string): { readonly oldest: number; readonly newest: number } {
  const all = parseAuthorities(text).trusted.map(generationOf);
  return { oldest: Math.min(...all), newest: Math.max(...all) };
}

/** The trusted authority that has signed the certificate. */
export function issuerIn(text: string, certificate: string | Buffer): string | undefined {
  const signed = new X509Certificate(certificate);
  return parseAuthorities(text).trusted.find((pem) => signed.verify(new X509Certificate(pem).publicKey));
}

/** The authority that has this private key. A coordinator that joins during a rotation gets two certificates and one key. */
export function certificateOfKey(text: string, key: string): string {
  const isOwn = (pem: string): boolean => new X509Certificate(pem).checkPrivateKey(createPrivateKey(key));
  return parseAuthorities(text).trusted.find(isOwn) ?? text;
}

/** The object identifier 2.5.29.14 of the extension, in DER. Node.js does not show the extension. */
const subjectKeyIdentifier = Buffer.from("0603551d0e", "hex");

/** Certificates of version 0.2.0 have none, and strict clients refuse them. */
export function hasKeyIdentifiers(certificate: string): boolean {
  return new X509Certificate(certificate).raw.includes(subjectKeyIdentifier);
}

/**
 * Whether a member takes the authorities that a coordinator offers. A coordinator that is cut off from the store may offer
 * outdated ones.
 */
export function isNewer(offered: string, held: string, ownCertificate: string): boolean {
  if (offered === held || issuerIn(offered, ownCertificate) === undefined) return false;
  const next = generationsIn(offered);
  const now = generationsIn(held);
  if (next.oldest < now.oldest || next.newest < now.newest) return false;
  const keysOf = (text: string): string => {
    const { trusted, ended } = parseAuthorities(text);
    const keys = trusted.map((pem) => new X509Certificate(pem).publicKey.export({ type: "spki", format: "pem" }));
    return JSON.stringify([keys.toSorted(), ended]);
  };
  const isStrict = (text: string): boolean => parseAuthorities(text).trusted.every(hasKeyIdentifiers);
  return keysOf(offered) !== keysOf(held) || (isStrict(offered) && !isStrict(held));
}
