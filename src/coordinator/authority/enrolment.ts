/**
 * The first members of a new authority. They get their certificates before any coordinator runs, from the program that
 * creates the authority: `baton init`, or the lab.
 */

import { type Authority, createAuthority, issue } from "../../cluster/authority/certificate.ts";
import type { IdentityContent } from "../../cluster/authority/identity.ts";
import { createKeyPair, type KeyPair } from "../../cluster/authority/key-pair.ts";
import { type AnonymousAccess, type NatsTls, natsConfiguration } from "../../cluster/authority/nats-configuration.ts";
import { createNatsKey } from "../../cluster/authority/nats-key.ts";
import { withReloadCheck } from "../../cluster/authority/reload-check.ts";
import { isNodeRole, type Subject } from "../../cluster/authority/role.ts";
import { serverNames } from "../../cluster/authority/server-names.ts";
import { createToken, formatToken, hashSecret } from "../../cluster/authority/token.ts";
import { lastingValidity } from "../../cluster/authority/validity.ts";
import type { AuthorityKeys } from "./cluster-authority.ts";
import { nodeLifetimeMs, userLifetimeMs } from "./issuer.ts";
import { AccessRecords, newGossipKey } from "./records.ts";

const yearMs = 365 * 86_400_000;
/** nats-server's certificate lasts as long as the authority, because a server may have no coordinator that renews it. */
const natsLifetimeMs = 10 * yearMs - 86_400_000;
/** The client for NATS compares the certificate with this name if the server's address is an IP address. */
const loopbackNames = ["localhost"];

export interface EnrolmentOptions {
  readonly cluster: string;
  readonly plainAccepted: boolean;
  /** Endpoints. */
  readonly coordinators: readonly string[];
  readonly nowMs: number;
}

export interface NatsKeys {
  readonly certificate: string;
  readonly key: string;
}

export class Enrolment {
  readonly keys: AuthorityKeys;
  readonly #options: EnrolmentOptions;
  readonly #records = new AccessRecords();

  private constructor(keys: AuthorityKeys, options: EnrolmentOptions) {
    this.keys = keys;
    this.#options = options;
    this.#records.add("gossip.1", JSON.stringify(newGossipKey(options.nowMs)));
  }

  static async begin(options: EnrolmentOptions): Promise<Enrolment> {
    const authority = await createAuthority(options.cluster, options.nowMs);
    return new Enrolment({ ...authority, plainAccepted: options.plainAccepted }, options);
  }

  /** What the first coordinator begins with. */
  get records(): Readonly<Record<string, string>> {
    return this.#records.entries();
  }

  /** `places`: hosts or endpoints at which clients reach the member. */
  async enrol({ role, name }: Subject, places: readonly string[] = []): Promise<IdentityContent> {
    const { cluster, coordinators, nowMs } = this.#options;
    const { key, publicKey } = createKeyPair();
    const lifetimeMs = isNodeRole(role) ? nodeLifetimeMs : userLifetimeMs;
    const addresses = serverNames(places);
    const issued = await issue(this.keys, { subject: { role, name }, publicKey, addresses, nowMs, lifetimeMs });
    const nats = role === "gateway" ? undefined : createNatsKey();
    const { certificate, serial, expiresAtMs } = issued;
    const record = { role, name, atMs: nowMs, expiresAtMs, ...(nats && { natsKey: nats.publicKey }) };
    this.#records.add(`certificate.${serial}`, JSON.stringify(record));
    return {
      ...{ cluster, role, name, certificate, key, coordinators: [...coordinators] },
      authority: this.keys.certificate,
      ...(nats && { natsSeed: nats.seed }),
      trust: this.#records.trust(role, this.keys.plainAccepted, nowMs),
    };
  }

  /** Returns a token with which the node can join once. */
  invite({ role, name }: Subject, lifetimeMs: number): string {
    const token = createToken({ role, name }, this.keys.certificate);
    const expiresAtMs = this.#options.nowMs + lifetimeMs;
    const record = { role, name, secretHash: hashSecret(token.secret), expiresAtMs };
    this.#records.add(`token.${token.id}`, JSON.stringify(record));
    return formatToken(token);
  }

  /** `addresses`: hosts, endpoints or URLs under which clients know the server. */
  async natsServer(addresses: readonly string[]): Promise<NatsKeys> {
    return await issueNatsKeys(this.keys, addresses, this.#options.nowMs);
  }

  natsConfiguration(tls: NatsTls): string {
    const { plainAccepted, nowMs } = this.#options;
    const anonymous: AnonymousAccess = plainAccepted ? "everything" : "refused";
    return natsConfiguration(
      withReloadCheck(this.#records.natsUsers(nowMs), this.keys.key),
      anonymous,
      plainAccepted ? undefined : tls,
    );
  }
}

export async function issueNatsKeys(
  authority: Authority,
  addresses: readonly string[],
  nowMs: number,
  { key, publicKey }: KeyPair = createKeyPair(),
): Promise<NatsKeys> {
  const subject = { role: "coordinator", name: "nats" } as const;
  const request = {
    subject,
    publicKey,
    nowMs,
    lifetimeMs: natsLifetimeMs,
    covers: lastingValidity(nowMs, natsLifetimeMs),
    addresses: serverNames([...addresses, ...loopbackNames]),
  };
  return { key, certificate: (await issue(authority, request)).certificate };
}
