/**
 * What the coordinators store about tokens, certificates and keys, in a bucket that only they can read. Each record is
 * created once, never changes, and is removed some time after it has expired. Pure.
 */

import { randomBytes } from "node:crypto";
import { z } from "zod";
import type { Trust } from "../../cluster/authority/identity.ts";
import type { NatsUser } from "../../cluster/authority/nats-permissions.ts";
import { gossipRoles, isNodeRole, nodeRoles, type Role, userRoles } from "../../cluster/authority/role.ts";
import { hostNameOf } from "../../core/api/control-host.ts";
import { planSchema } from "../control-hosts/plan.ts";
import { runningTime } from "./running-time.ts";

const when = z.int().min(0);
const role = z.enum([...nodeRoles, ...userRoles]);

/** By the first part of the key. */
const schemas = {
  /** A token, by its id. */
  token: z.strictObject({
    ...{ role, name: z.string(), secretHash: z.string(), expiresAtMs: when },
  }),
  /** A reusable token, by its id. Coordinators up to 0.6.0 skip this kind, and the next two. */
  reusable: z.strictObject({
    ...{ prefix: z.string(), secretHash: z.string(), expiresAtMs: when, by: z.string() },
    ...{ limit: z.int().min(1), forgetAfterMs: when },
  }),
  /** A join with a reusable token, by its number from 1. `keyHash`: of the certificate's public key. */
  admission: z.strictObject({
    ...{ id: z.string(), token: z.string(), name: z.string(), natsKey: z.string(), keyHash: z.string() },
    ...{ forgetAfterMs: when, atMs: when },
  }),
  /** The end of an admission, by the `id` in its record. */
  departure: z.strictObject({ atMs: when }),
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
  /** A plan of the control hosts, by its number. */
  control: planSchema,
  /** An authority that replaces the `previous` one, by its number from 2. */
  successor: z.strictObject({
    ...{ certificate: z.string(), previous: z.string(), sealedKey: z.string(), atMs: when, by: z.string() },
  }),
  /** A step of the change to a successor, by NUMBER.STEP. The last step has the certificate of the authority that ends. */
  rotation: z.strictObject({ atMs: when, by: z.string(), retired: z.string().optional() }),
  /** What a member has stored of a successor, by NUMBER.PROGRESS.MEMBER. */
  progress: z.strictObject({ atMs: when }),
  /** The secret that seals the nodes' receipts. Its only number is 1. */
  seal: z.strictObject({ key: z.string(), atMs: when }),
} as const;

type Kind = keyof typeof schemas;
export type RecordOf<K extends Kind> = z.infer<(typeof schemas)[K]>;
type Certificates = readonly (readonly [serial: string, record: RecordOf<"certificate">])[];

/** When the members use a new gossip key. Each asks for the trust every 10 s, so every step has reached all of them. */
export const gossipSteps = { encryptMs: 60_000, forgetMs: 180_000 } as const;

/** Until then, a message can say that a token has expired. */
const keptAfterExpiryMs = 30 * 86_400_000;
/** Two are in use, and one may wait for its turn. Each revocation of an agent can add one. */
const gossipKeysMax = 8;

function partsOf(key: string): readonly [kind: string, id: string] {
  const dot = key.indexOf(".");
  return [key.slice(0, Math.max(0, dot)), key.slice(dot + 1)];
}

function memberOf(record: RecordOf<"certificate">): string {
  return `${record.role} ${record.name}`;
}

export class AccessRecords {
  /** By kind and id, so that reading one kind takes no time for the others. */
  readonly #records = new Map(Object.keys(schemas).map((kind) => [kind, new Map<string, unknown>()]));
  #changes = 0;

  /** Grows with every record that is added or removed. */
  get changes(): number {
    return this.#changes;
  }

  /** Returns false if the record can't be read. */
  add(key: string, text: string): boolean {
    const [kind, id] = partsOf(key);
    const records = this.#records.get(kind);
    if (records === undefined) return false;
    try {
      const parsed = schemas[kind as Kind].safeParse(JSON.parse(text));
      if (parsed.success && !records.has(id)) this.#changes++;
      if (parsed.success) records.set(id, parsed.data);
      return parsed.success;
    } catch {
      return false;
    }
  }

  remove(key: string): void {
    const [kind, id] = partsOf(key);
    if (this.#records.get(kind)?.delete(id)) this.#changes++;
  }

  /** All records as text, to be stored elsewhere. */
  entries(): Readonly<Record<string, string>> {
    return Object.fromEntries(
      [...this.#records].flatMap(([kind, records]) =>
        [...records].map(([id, value]) => [`${kind}.${id}`, JSON.stringify(value)]),
      ),
    );
  }

  has(key: string): boolean {
    const [kind, id] = partsOf(key);
    return this.#records.get(kind)?.has(id) === true;
  }

  get<K extends Kind>(kind: K, id: string): RecordOf<K> | undefined {
    return this.#records.get(kind)?.get(id) as RecordOf<K> | undefined;
  }

  all<K extends Kind>(kind: K): readonly (readonly [id: string, record: RecordOf<K>])[] {
    return [...(this.#records.get(kind) ?? [])] as [string, RecordOf<K>][];
  }

  /**
   * The keys of tokens and certificates that have expired long ago, each after the record that refers to it. The services of a control
   * host keep their newest certificates, which its coordinator replaces. Also the reports of a rotation that has ended, old gossip keys,
   * and the admissions that have ended long ago. The last admission stays, because the next one gets its number from it.
   */
  obsolete(nowMs: number): readonly string[] {
    const certificates = this.all("certificate").toSorted(([, a], [, b]) => a.atMs - b.atMs);
    const hasLapsed = this.lapseTest(nowMs, keptAfterExpiryMs);
    const ofCoordinators = certificates.filter(([, { role }]) => role === "coordinator");
    const controlHosts = new Set(ofCoordinators.map(([, { name }]) => hostNameOf(name)));
    const renewable = certificates.filter(
      ([, { role: of, name }]) => isNodeRole(of) && controlHosts.has(hostNameOf(name)),
    );
    const kept = new Set(new Map(renewable.map(([serial, record]) => [memberOf(record), serial])).values());
    const isLongAgo = (atMs: number): boolean => hasLapsed({ atMs, expiresAtMs: atMs });
    const numbers = new Map(this.all("admission").map(([number, { id }]) => [id, Number(number)]));
    const last = this.lastAdmission();
    return [
      ...(["token", "reusable"] as const).flatMap((kind) =>
        this.all(kind).flatMap(([id, { expiresAtMs }]) =>
          isLongAgo(expiresAtMs) ? [`used.${id}`, `${kind}.${id}`] : [],
        ),
      ),
      ...this.all("departure").flatMap(([id, { atMs }]) =>
        isLongAgo(atMs) && numbers.get(id) !== last ? [`admission.${numbers.get(id)}`, `departure.${id}`] : [],
      ),
      ...this.all("gossip")
        .toSorted(([a], [b]) => Number(a) - Number(b))
        .slice(0, -gossipKeysMax)
        .map(([number]) => `gossip.${number}`),
      ...certificates.flatMap(([serial, record]) =>
        hasLapsed(record) && !kept.has(serial) ? [`revoked.${serial}`, `certificate.${serial}`] : [],
      ),
      ...this.all("progress").flatMap(([id]) =>
        this.has(`rotation.${id.split(".")[0]}.ended`) ? [`progress.${id}`] : [],
      ),
    ].filter((key) => this.has(key));
  }

  /** The highest number of an admission; 0: there is none. */
  lastAdmission(): number {
    return this.all("admission").reduce((highest, [number]) => Math.max(highest, Number(number)), 0);
  }

  /** Returns a test of whether a record expired at least `agoMs` ago, even if this clock is far ahead. */
  lapseTest(nowMs: number, agoMs = 0): (record: Pick<RecordOf<"certificate">, "atMs" | "expiresAtMs">) => boolean {
    const passedMs = runningTime(
      this.all("certificate").map(([, { atMs }]) => atMs),
      nowMs,
    );
    return ({ atMs, expiresAtMs }) => expiresAtMs + agoMs <= nowMs && expiresAtMs + agoMs <= atMs + passedMs(atMs);
  }

  /** Expired certificates too: another clock may take them for valid. */
  unrevoked(): Certificates {
    return this.all("certificate").filter(([serial]) => !this.has(`revoked.${serial}`));
  }

  /** Certificates that are neither expired nor revoked. */
  valid(nowMs: number): Certificates {
    return this.unrevoked().filter(([, { expiresAtMs }]) => expiresAtMs > nowMs);
  }

  /** Also those that may only seem expired, because this clock is ahead. */
  possiblyValid(nowMs: number): Certificates {
    const hasLapsed = this.lapseTest(nowMs);
    return this.unrevoked().filter(([, record]) => !hasLapsed(record));
  }

  /** Of each member that is not revoked, the certificate that expires last. It may have expired. */
  members(nowMs: number): Certificates {
    const revokedAtMs = new Map<string, number>();
    for (const [serial, { atMs }] of this.all("revoked").toSorted(([, a], [, b]) => a.atMs - b.atMs)) {
      const record = this.get("certificate", serial);
      if (record !== undefined) revokedAtMs.set(memberOf(record), Math.min(atMs, nowMs));
    }
    // Versions up to 0.4.0 don't revoke those certificates of a member that have expired.
    const held = this.unrevoked()
      .filter(([, record]) => record.expiresAtMs > (revokedAtMs.get(memberOf(record)) ?? 0))
      .toSorted(([, a], [, b]) => a.expiresAtMs - b.expiresAtMs);
    return [...new Map(held.map((entry) => [memberOf(entry[1]), entry])).values()];
  }

  /** The nodes that were revoked and have not joined again. */
  revokedNodes(nowMs: number): ReadonlySet<string> {
    const nodes = (records: readonly (RecordOf<"certificate"> | undefined)[]): Set<string> =>
      new Set(records.flatMap((record) => (record !== undefined && isNodeRole(record.role) ? [record.name] : [])));
    const joined = nodes(this.members(nowMs).map(([, record]) => record));
    const revoked = nodes(this.all("revoked").map(([serial]) => this.get("certificate", serial)));
    return new Set([...revoked].filter((name) => !joined.has(name)));
  }

  /** Tokens that a host can still use. The name of a reusable one is its prefix and "*", which no host has. */
  openTokens(nowMs: number): readonly (readonly [id: string, record: RecordOf<"token">])[] {
    const reusable = this.all("reusable").map(
      ([id, { prefix, secretHash, expiresAtMs }]) =>
        [id, { role: "agent", name: `${prefix}*`, secretHash, expiresAtMs }] as const,
    );
    return [...this.all("token"), ...reusable].filter(
      ([id, { expiresAtMs }]) => expiresAtMs > nowMs && !this.has(`used.${id}`),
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
    const closed = this.get("closed", "1");
    const keys = gossipRoles.includes(of) ? this.#gossipKeys(nowMs) : [];
    return {
      plainAccepted: plainAccepted && closed === undefined,
      // Expired ones too, because the clock of a member may be behind this one.
      revoked: this.all("revoked")
        .map(([serial]) => serial)
        .sort(),
      ...(keys.length > 0 && { gossip: { mode: gossipMode(plainAccepted, closed?.atMs, nowMs), keys } }),
    };
  }

  /** A new key first only decrypts, then encrypts, and at last replaces the old one. */
  #gossipKeys(nowMs: number): string[] {
    const [newest, previous] = this.all("gossip")
      .filter(([number, { atMs }]) => number === "1" || gossipAgeMs(atMs, nowMs) >= 0)
      .toSorted(([a], [b]) => Number(b) - Number(a))
      .map(([, record]) => record);
    if (newest === undefined) return [];
    const ageMs = gossipAgeMs(newest.atMs, nowMs);
    if (previous === undefined || ageMs >= gossipSteps.forgetMs) return [newest.key];
    return ageMs >= gossipSteps.encryptMs ? [newest.key, previous.key] : [previous.key, newest.key];
  }
}

/** A change of the gossip waits for at most one other. A much later date is that of a wrong clock, and counts as long past. */
export function gossipAgeMs(atMs: number, nowMs: number): number {
  return atMs - nowMs > 2 * gossipSteps.forgetMs ? Number.POSITIVE_INFINITY : nowMs - atMs;
}

/** All members have the keys before one encrypts, and all encrypt before one refuses plain messages. */
function gossipMode(plainAtFirst: boolean, closedAtMs: number | undefined, nowMs: number) {
  if (!plainAtFirst) return "require";
  if (closedAtMs === undefined) return "accept";
  return gossipAgeMs(closedAtMs, nowMs) < gossipSteps.encryptMs ? "send" : "require";
}

const gossipKeyBytes = 32;

export function newGossipKey(atMs: number): RecordOf<"gossip"> {
  return { key: randomBytes(gossipKeyBytes).toString("base64"), atMs };
}
