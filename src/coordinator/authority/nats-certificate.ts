/**
 * Keeps the certificate of this host's nats-server current: of the present authority, with key identifiers, and with all
 * configured names.
 */

import { createPrivateKey, createPublicKey, X509Certificate } from "node:crypto";
import { constants, open } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { Authority } from "../../cluster/authority/certificate.ts";
import type { NatsTls } from "../../cluster/authority/nats-configuration.ts";
import { namesIn, serverNames } from "../../cluster/authority/server-names.ts";
import {
  generationOf,
  hasKeyIdentifiers,
  issuerIn,
  parseAuthorities,
} from "../../cluster/authority/trusted-authorities.ts";
import { faultAt, validityOf } from "../../cluster/authority/validity.ts";
import { inDiskQueue, unlessOverdue } from "../../runtime/disk-queue.ts";
import { hasDurableFile } from "../../runtime/durable-file.ts";
import { mirrorOf } from "../../runtime/small-files.ts";
import { readOrNothing, replacePublicFile } from "./nats-users-file.ts";

export interface NatsCertificateOptions {
  readonly tls: NatsTls;
  /** Hosts, endpoints or URLs at which clients reach the NATS servers. */
  readonly places: readonly string[];
}

const renewBeforeMs = 30 * 86_400_000;
const keyMode = 0o600;
/** NATS servers in containers check each other by this file. */
const authorityFileName = "authority.pem";

/** Returns whether a file has changed, so that nats-server must reload. `trusted`: as in an identity. */
export async function keepNatsCertificate(
  { tls, places }: NatsCertificateOptions,
  authority: Authority,
  trusted: string,
  nowMs: number,
): Promise<boolean> {
  const { certificate, key } = readPair(tls);
  // In containers, coordinators share these files, and this one may not have read the store yet.
  if (certificate !== undefined && generationOf(certificate) > generationOf(authority.certificate)) return false;
  const authorityFile = join(dirname(tls.certificateFile), authorityFileName);
  const isTrustChanged =
    hasDurableFile(authorityFile) && replacePublicFile(authorityFile, parseAuthorities(trusted).trusted.join("\n"));
  const held = certificate === undefined ? [] : namesIn(certificate);
  const isOwn = certificate !== undefined && key !== undefined && issuerIn(authority.certificate, certificate);
  const isComplete =
    isOwn &&
    hasKeyIdentifiers(certificate) &&
    [nowMs, nowMs + renewBeforeMs].every((atMs) => faultAt(validityOf(certificate), atMs) === undefined) &&
    serverNames(places).every((name) => held.includes(name));
  if (isComplete) return isTrustChanged;
  // A new authority gets a new key. Otherwise one file changes, and nats-server never finds two that don't match.
  const kept = isOwn
    ? { key, publicKey: String(createPublicKey(key).export({ type: "spki", format: "pem" })) }
    : undefined;
  const { issueNatsKeys } = await import("./enrolment.ts");
  const issued = await issueNatsKeys(authority, [...held, ...places], nowMs, kept);
  if (kept === undefined) await unlessOverdue(tls.keyFile, () => inDiskQueue(() => overwrite(tls.keyFile, issued.key)));
  replacePublicFile(tls.certificateFile, issued.certificate);
  return true;
}

/** Leaves out what can't be read, and a key that is not the certificate's. */
function readPair({ certificateFile, keyFile }: NatsTls): { certificate?: string; key?: string } {
  const pair: { certificate?: string; key?: string } = {};
  try {
    const certificate = new X509Certificate(readOrNothing(certificateFile) ?? "");
    pair.certificate = certificate.toString();
    const key = readOrNothing(keyFile) ?? "";
    if (certificate.checkPrivateKey(createPrivateKey(key))) pair.key = key;
    return pair;
  } catch {
    return pair;
  }
}

/** Keeps the file's group, by which nats-server reads it: the coordinator may not give a new file to that group. */
async function overwrite(file: string, text: string): Promise<void> {
  await using handle = await open(file, constants.O_WRONLY | constants.O_CREAT, keyMode);
  await handle.writeFile(text);
  await handle.truncate(Buffer.byteLength(text));
  await handle.sync();
  await mirrorOf(file)?.reread(file);
}
