/**
 * Gives the services of a restored host new certificates. The saved ones may have expired or name another address, and the lost
 * host still has their keys.
 */
import { nkeys } from "nats";
import { issue } from "../../../src/cluster/authority/certificate.ts";
import { Identity, type IdentityContent } from "../../../src/cluster/authority/identity.ts";
import { createKeyPair } from "../../../src/cluster/authority/key-pair.ts";
import type { NodeRole, Subject } from "../../../src/cluster/authority/role.ts";
import { namesIn, serverNames } from "../../../src/cluster/authority/server-names.ts";
import type { AuthorityKeys } from "../../../src/coordinator/authority/cluster-authority.ts";
import { nodeLifetimeMs } from "../../../src/coordinator/authority/issuer.ts";
import { AccessRecords } from "../../../src/coordinator/authority/records.ts";
import { SigningKeys } from "../../../src/coordinator/authority/signing-keys.ts";
import { type HostMove, movedEndpoint } from "./relocate.ts";

export interface SavedCredentials {
  readonly keys: AuthorityKeys;
  readonly records: Readonly<Record<string, string>>;
  readonly identities: readonly IdentityContent[];
  /** Services of other hosts that the restored one replaces. */
  readonly replaced: readonly Subject[];
}

export interface Credentials {
  readonly keys: AuthorityKeys;
  readonly records: AccessRecords;
  readonly identities: ReadonlyMap<string, IdentityContent>;
}

export interface Renewal {
  readonly move: HostMove;
  /** Names and addresses under which clients reach this host. */
  readonly places: readonly string[];
  readonly nowMs: number;
}

const servers: readonly NodeRole[] = ["coordinator", "tracker"];

/** `identities` of the result are by role. A service that was revoked stays so. */
export async function renewCredentials(saved: SavedCredentials, renewal: Renewal): Promise<Credentials> {
  const { move, places, nowMs } = renewal;
  const records = new AccessRecords();
  for (const [key, text] of Object.entries(saved.records)) records.add(key, text);
  const signing = new SigningKeys(saved.keys, records);
  const keys = { ...saved.keys, ...signing.current };
  const ended = [...saved.identities, ...saved.replaced];
  for (const [serial, { role, name }] of records.unrevoked())
    if (ended.some((subject) => subject.role === role && subject.name === name))
      records.add(`revoked.${serial}`, JSON.stringify({ atMs: nowMs, by: "restore" }));
  const identities = new Map<string, IdentityContent>();
  for (const old of saved.identities) {
    const { role, name } = old;
    if (role !== "coordinator" && `revoked.${new Identity(old).serial}` in saved.records) {
      identities.set(role, old);
      continue;
    }
    const { key, publicKey } = createKeyPair();
    const isServer = servers.some((server) => server === role);
    const kept = namesIn(old.certificate).filter((place) => !move.from.includes(place));
    const addresses = serverNames([...(isServer ? places : []), ...kept]);
    const request = { subject: { role, name }, publicKey, addresses, nowMs, lifetimeMs: nodeLifetimeMs };
    const { certificate, serial, expiresAtMs } = await issue(signing.issuerFor(role), request);
    const natsKey = old.natsSeed && nkeys.fromSeed(Buffer.from(old.natsSeed)).getPublicKey();
    const record = { role, name, atMs: nowMs, expiresAtMs, natsKey };
    records.add(`certificate.${serial}`, JSON.stringify(record));
    const coordinators = [...new Set(old.coordinators.map((endpoint) => movedEndpoint(endpoint, move)))];
    const trust = records.trust(role, keys.plainAccepted, nowMs);
    const authority = signing.trustedBy(role, nowMs);
    identities.set(role, { ...old, authority, certificate, key, coordinators, trust });
  }
  return { keys, records, identities };
}
