/**
 * What the coordinators store about tokens, certificates and keys, in a bucket that only they can read. Each record is
 * created once and never changes. Pure.
 */
import { randomBytes } from "node:crypto";
import { z } from "zod";
import type { Trust } from "../../authority/identity.ts";
import type { NatsUser } from "../../authority/nats-permissions.ts";
import { gossipRoles, nodeRoles, type Role, userRoles } from "../../authority/role.ts";

const when = z.int().min(0);
const role = z.enum([...nodeRoles, ...userRoles]);

/** By the first part of the key. */
const schemas = {
  /** A token, by its id. */
  token: z.strictObject({
    ...{ role, name: z.string(), secretHash: z.string(), expiresAtMs: when },
  }),
  /** A token that was used or withdrawn, by its id. */
  used: z.strictObject({ atMs: when }),
  /** A certificate, by its serial number. */
  certificate: z.strictObject({
    ...{ role, name: z.string(), atMs: when, expiresAtMs: when },
    natsKey: z.string().optional(),
  }),
  /** A revocation, by the serial number of the certificate. */
  revoked: z.strictObject({ atMs: when, by: z.string() }),
  /** A gossip key, by its number from 1. Members get it from `atMs` on. */
  gossip: z.strictObject({ key: z.string(), atMs: when }),
  /** The end of the acceptance of connections without a certificate. Its only number is 1. */
  closed: z.strictObject({ atMs: when, by: z.string() }),
} as const;

type Kind = keyof typeof schemas;
export type RecordOf<K extends Kind> = z.infer<(typeof schemas)[K]>;

/** When the members use a new gossip key. Each asks for the trust every 10 s, so every step has reached all of them. */
export const gossipSteps = { encryptMs: 60_000, forgetMs: 180_000 } as const;

export class AccessRecords {
  readonly #records = new Map<string, unknown>();

  /** Returns false if the record can't be read. */
  add(key: string, text: string): boolean {
    const [kind = ""] = key.split(".");
    if (!Object.hasOwn(schemas, kind)) return false;
    try {
      const parsed = schemas[kind as Kind].safeParse(JSON.parse(text));
      if (parsed.success) this.#records.set(key, parsed.data);
      return parsed.success;
    } catch {
      return false;
    }
  }

  /** All records as text, to be stored elsewhere. */
  entries(): Readonly<Record<string, string>> {
    return Object.fromEntries([...this.#records].map(([key, value]) => [key, JSON.stringify(value)]));
  }

  has(key: string): boolean {
    return this.#records.has(key);
  }

  get<K extends Kind>(kind: K, id: string): RecordOf<K> | undefined {
    return this.#records.get(`${kind}.${id}`) as RecordOf<K> | undefined;
  }

  all<K extends Kind>(kind: K): readonly (readonly [id: string, record: RecordOf<K>])[] {
    return [...this.#records]
      .filter(([key]) => key.startsWith(`${kind}.`))
      .map(([key, record]) => [key.slice(kind.length + 1), record as RecordOf<K>] as const);
  }

  /** Certificates that are neither expired nor revoked. */
  valid(nowMs: number): readonly (readonly [serial: string, record: RecordOf<"certificate">])[] {
    return this.all("certificate").filter(
      ([serial, { expiresAtMs }]) => expiresAtMs > nowMs && !this.has(`revoked.${serial}`),
    );
  }

  /** Who may use NATS: each key once. */
  natsUsers(nowMs: number): readonly NatsUser[] {
    const users = new Map<string, NatsUser>();
    for (const [, { role: of, name, natsKey }] of this.valid(nowMs))
      if (natsKey !== undefined) users.set(natsKey, { role: of, name, natsKey });
    return [...users.values()].sort((a, b) => (a.natsKey < b.natsKey ? -1 : 1));
  }

  /** `plainAccepted`: what the cluster began with. */
  trust(of: Role, plainAccepted: boolean, nowMs: number): Trust {
    const revoked = this.all("revoked").filter(([serial]) => {
      return (this.get("certificate", serial)?.expiresAtMs ?? Number.POSITIVE_INFINITY) > nowMs;
    });
    const closed = this.get("closed", "1");
    const keys = gossipRoles.includes(of) ? this.#gossipKeys(nowMs) : [];
    return {
      plainAccepted: plainAccepted && closed === undefined,
      revoked: revoked.map(([serial]) => serial).sort(),
      ...(keys.length > 0 && { gossip: { mode: gossipMode(plainAccepted, closed?.atMs, nowMs), keys } }),
    };
  }

  /** A new key first only decrypts, then encrypts, and at last replaces the old one. */
  #gossipKeys(nowMs: number): string[] {
    const [newest, previous] = this.all("gossip")
      .filter(([number, { atMs }]) => number === "1" || atMs <= nowMs)
      .toSorted(([a], [b]) => Number(b) - Number(a))
      .map(([, record]) => record);
    if (newest === undefined) return [];
    const ageMs = nowMs - newest.atMs;
    if (previous === undefined || ageMs >= gossipSteps.forgetMs) return [newest.key];
    return ageMs >= gossipSteps.encryptMs ? [newest.key, previous.key] : [previous.key, newest.key];
  }
}

/** All members have the keys before one encrypts, and all encrypt before one refuses plain messages. */
function gossipMode(plainAtFirst: boolean, closedAtMs: number | undefined, nowMs: number) {
  if (!plainAtFirst) return "require";
  if (closedAtMs === undefined) return "accept";
  return nowMs - closedAtMs < gossipSteps.encryptMs ? "send" : "require";
}

const gossipKeyBytes = 32;

export function newGossipKey(atMs: number): RecordOf<"gossip"> {
  return { key: randomBytes(gossipKeyBytes).toString("base64"), atMs };
}
