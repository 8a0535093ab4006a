/**
 * The token that `baton join` takes: the role and name that it is for, the id under which the coordinators know it, a
 * secret, and the hash of the authority's certificate. With the hash, the joining host checks the coordinator before it
 * sends the secret.
 */
import { createHash, randomBytes, timingSafeEqual, X509Certificate } from "node:crypto";
import { nameFault, namePattern } from "../../core/api/name.ts";
import { roleOf, type Subject } from "./role.ts";

export interface Token extends Subject {
  readonly id: string;
  readonly secret: string;
  /** SHA-256 of the authority's certificate, base64url. */
  readonly authority: string;
}

const form = new RegExp(String.raw`^baton1\.([a-z]+)\.(${namePattern})\.([0-9a-f]{16})\.([\w-]{32})\.([\w-]{43})$`);
const idBytes = 8;
const secretBytes = 24;

export function createToken({ role, name }: Subject, authorityPem: string): Token {
  return {
    role,
    name,
    id: randomBytes(idBytes).toString("hex"),
    secret: randomBytes(secretBytes).toString("base64url"),
    authority: authorityHash(new X509Certificate(authorityPem).raw),
  };
}

export function formatToken({ role, name, id, secret, authority }: Token): string {
  return `baton1.${role}.${name}.${id}.${secret}.${authority}`;
}

export function parseToken(text: string): Token | undefined {
  const [, word = "", name = "", id = "", secret = "", authority = ""] = form.exec(text.trim()) ?? [];
  const role = roleOf(word);
  return role === undefined ? undefined : { role, name, id, secret, authority };
}

/** Why no node can run with the token. Version 0.2.0 has created tokens for such names. */
export function unusableName({ role, name }: Subject): string | undefined {
  const expected = nameFault(name, "node");
  if (expected === undefined) return undefined;
  return `the token is for ${name}, and the name of a node has ${expected}: create another one with  baton nodes add NAME --role ${role}`;
}

/** `der`: the certificate's bytes. */
export function authorityHash(der: Uint8Array): string {
  return createHash("sha256").update(der).digest("base64url");
}

/** What the coordinators store of the secret. It is random, so one round of hashing is enough. */
export function hashSecret(secret: string): string {
  return createHash("sha256").update(secret).digest("base64url");
}

export function matchesSecret(secret: string, hash: string): boolean {
  const given = Buffer.from(hashSecret(secret));
  const stored = Buffer.from(hash);
  return given.length === stored.length && timingSafeEqual(given, stored);
}

export const tokenLifetimeMaxMs = 30 * 86_400_000;
