/** A certificate authority for tests, and identities that it has issued. */
import { type Authority, createAuthority, issue } from "../../src/cluster/authority/certificate.ts";
import { Identity, type Trust } from "../../src/cluster/authority/identity.ts";
import { createKeyPair } from "../../src/cluster/authority/key-pair.ts";
import type { Subject } from "../../src/cluster/authority/role.ts";

const hourMs = 3_600_000;
export const closedTrust: Trust = { plainAccepted: false, revoked: [] };

export async function testAuthority(cluster = "test", nowMs = Date.now()): Promise<Authority> {
  return await createAuthority(cluster, nowMs);
}

export interface IdentityRequest extends Subject {
  readonly trust?: Trust;
  /** When the certificate is issued. Default: now. */
  readonly atMs?: number;
  readonly lifetimeMs?: number;
}

export async function testIdentity(authority: Authority, request: IdentityRequest): Promise<Identity> {
  const { role, name, trust = closedTrust, atMs = Date.now(), lifetimeMs = hourMs } = request;
  const { key, publicKey } = createKeyPair();
  const { certificate } = await issue(authority, { subject: { role, name }, publicKey, nowMs: atMs, lifetimeMs });
  const { cluster } = authority;
  return new Identity({
    ...{ cluster, role, name, certificate, key, trust },
    authority: authority.certificate,
    coordinators: ["127.0.0.1:1"],
  });
}
