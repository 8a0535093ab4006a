/**
 * Replaces the certificates of this host's services when they are expired or not yet valid. Such a service can't ask for a
 * renewal. It could read the authority's key, so it gains no access by this.
 */
import type { Identity } from "../../cluster/authority/identity.ts";
import { createKeyPair } from "../../cluster/authority/key-pair.ts";
import { publicKeyOfSeed } from "../../cluster/authority/nats-key.ts";
import { namesIn } from "../../cluster/authority/server-names.ts";
import { faultAt } from "../../cluster/authority/validity.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { AccessStore } from "./access-store.ts";
import type { Issuer } from "./issuer.ts";
import type { AccessRecords, RecordOf } from "./records.ts";
import type { SigningKeys } from "./signing-keys.ts";

export interface HostCertificatesOptions {
  readonly keys: SigningKeys;
  readonly records: AccessRecords;
  readonly store: Pick<AccessStore, "create" | "isRead">;
  readonly issuer: Issuer;
  /** Applies the records on this host. */
  readonly apply: () => Promise<void>;
  readonly clock: Clock;
  readonly log: Logger;
}

export class HostCertificates {
  readonly #options: HostCertificatesOptions;
  /** By key. NATS admits the coordinator only with its new certificate, so records are stored afterwards. */
  readonly #unstored = new Map<string, object>();
  /** By role: the last renewal. It is used again while the service's file can't be written. */
  readonly #renewals = new Map<
    string,
    { readonly replaces: string; readonly certificate: string; readonly key: string }
  >();

  constructor(options: HostCertificatesOptions) {
    this.#options = options;
  }

  /** Does nothing if the certificate is valid or revoked. Throws if the identity can't be stored. */
  async renewInvalid(identity: Identity): Promise<void> {
    const { keys, clock, log } = this.#options;
    const { role, name } = identity.subject;
    const fault = faultAt(identity.validity, clock.nowMs());
    if (fault === undefined || !this.#isMember(identity)) return;
    const last = this.#renewals.get(role);
    const { certificate, key } = last?.replaces === identity.serial ? last : await this.#sign(identity);
    this.#renewals.set(role, { replaces: identity.serial, certificate, key });
    identity.replace({ certificate, key, authority: keys.trustedBy(role, clock.nowMs()) });
    log.warn({ member: name, fault }, "replaced a certificate of this host that was not valid");
  }

  async storeRecords(): Promise<void> {
    const { store } = this.#options;
    for (const [key, record] of this.#unstored)
      if (store.isRead && (await store.create(key, record)).ok) this.#unstored.delete(key);
  }

  #isMember({ serial, isRevoked, content }: Identity): boolean {
    const { keys, records, store, clock } = this.#options;
    if (isRevoked || records.has(`revoked.${serial}`) || content.cluster !== keys.current.cluster) return false;
    if (content.role === "coordinator") return true;
    // The service may have been revoked while this host was off.
    if (!store.isRead) return false;
    const natsKey = content.natsSeed && publicKeyOfSeed(content.natsSeed);
    const isOwn = ({ role, name, natsKey: key }: RecordOf<"certificate">): boolean =>
      role === content.role && name === content.name && (natsKey === undefined || natsKey === key);
    return (
      records.unrevoked().some(([, record]) => isOwn(record)) && !records.revokedNodes(clock.nowMs()).has(content.name)
    );
  }

  async #sign({ content, subject, expiresAtMs }: Identity): Promise<{ certificate: string; key: string }> {
    const { issuer, records, apply } = this.#options;
    const { key, publicKey } = createKeyPair();
    const { certificate, recordKey, record } = await issuer.sign({
      subject,
      publicKey,
      natsKey: content.natsSeed && publicKeyOfSeed(content.natsSeed),
      names: namesIn(content.certificate),
      replacedUntilMs: expiresAtMs,
    });
    records.add(recordKey, JSON.stringify(record));
    this.#unstored.set(recordKey, record);
    await apply();
    return { certificate, key };
  }
}
