/**
 * Lets members keep encrypted copies of access records, and takes back what a restored backup lacks (SPEC F14). A member can
 * neither read nor change its receipts, and an old receipt changes nothing, because records never change.
 *
 * Every member keeps the revocations, the gossip keys and the people, and its own certificates and admission. Gateways and
 * trackers are few, so they keep those of all nodes, and the tokens that were used.
 */
import { createCipheriv, createDecipheriv, createHmac, hkdfSync } from "node:crypto";
import { digestOfReceipts, type HeldReceipts, type ReceiptAnswer } from "../../cluster/authority/access-receipt.ts";
import { isNodeRole, type Subject } from "../../cluster/authority/role.ts";
import { accept, type Result, refuse } from "../../core/api/result.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { AccessStore } from "./access-store.ts";
import { nextAdmissionKey, openAdmissions } from "./admissions.ts";
import { AccessRecords, type RecordOf } from "./records.ts";

export interface AccessReceiptsOptions {
  readonly records: AccessRecords;
  readonly store: Pick<AccessStore, "create">;
  readonly audit: (action: string, entry: Readonly<Record<string, string>>) => void;
  readonly clock: Clock;
  readonly log: Logger;
}

type Entry = readonly [key: string, record: object];

/** The receipts that follow from the records at one moment. Each is made when it is first needed. */
interface Edition {
  readonly changes: number;
  readonly key: Buffer;
  /** By "all", "nodes", or a member's role and name. */
  readonly parts: ReadonlyMap<string, readonly Entry[]>;
  readonly sealed: Map<string, Buffer>;
}

const [ivBytes, tagBytes, keyBytes] = [12, 16, 32];
/** The key in use, and the one that it replaces. */
const gossipKeysKept = 2;
/** Kinds that are copied whole. */
const wholeKinds = ["closed", "successor", "rotation"] as const;
const lookMs = 20;
const unchanged: ReceiptAnswer = { show: false, receipts: [] };

export class AccessReceipts {
  readonly #options: AccessReceiptsOptions;
  #edition: Edition | undefined;
  /** One adoption runs at a time, so that the many members with the same receipt store it once. */
  #adopting: Promise<unknown> = Promise.resolve();

  constructor(options: AccessReceiptsOptions) {
    this.#options = options;
  }

  /** Waits for the cluster's secret that seals all receipts. Throws the abort reason. */
  async secret(signal: AbortSignal): Promise<string> {
    const { records, clock } = this.#options;
    for (;;) {
      const seal = records.get("seal", "1");
      if (seal !== undefined) return seal.key;
      await clock.sleep(lookMs, signal);
    }
  }

  /** Stores what the member's receipts have and the records lack. Only then does the member get new ones. */
  async exchange(caller: Subject, held: HeldReceipts | undefined): Promise<Result<ReceiptAnswer>> {
    const edition = this.#current();
    if (held === undefined || edition === undefined || !isNodeRole(caller.role)) return accept(unchanged);
    if (digestOfReceipts(receiptsFor(caller, edition)).equals(held.digest)) return accept(unchanged);
    if (held.receipts.length === 0 && !digestOfReceipts([]).equals(held.digest))
      return accept({ show: true, receipts: [] });
    const adopted = this.#adopting.then(() => this.#adopt(caller, held.receipts, edition.key));
    this.#adopting = adopted.catch(() => undefined);
    const result = await adopted;
    return result.ok ? accept({ show: false, receipts: receiptsFor(caller, this.#current() ?? edition) }) : result;
  }

  #current(): Edition | undefined {
    const { records, clock } = this.#options;
    const secret = records.get("seal", "1")?.key;
    if (secret === undefined || this.#edition?.changes === records.changes) return this.#edition;
    const key = Buffer.from(hkdfSync("sha256", secret, "", "access receipts", 2 * keyBytes));
    this.#edition = { changes: records.changes, key, parts: partsOf(records, clock.nowMs()), sealed: new Map() };
    return this.#edition;
  }

  async #adopt({ name }: Subject, receipts: readonly Uint8Array[], key: Buffer): Promise<Result<void>> {
    const { records, store, audit, clock, log } = this.#options;
    const shown = new AccessRecords();
    for (const [id, record] of receipts.flatMap((receipt) => decrypt(receipt, key)))
      if (!records.has(id)) shown.add(id, JSON.stringify(record));
    const missing = missingOf(shown, records, clock.nowMs());
    if (missing.length === 0) return accept(undefined);
    for (const [id, record] of missing) {
      // The restored store may have given the number of an admission to another one.
      const isAdmission = id.startsWith("admission.");
      const created = await store.create(isAdmission ? nextAdmissionKey(records) : id, record);
      if (!created.ok) return created;
      if (isAdmission && created.value === "taken") return refuse("STORE_UNAVAILABLE", "a host is joining; try again");
    }
    const revocations = missing.filter(([id]) => id.startsWith("revoked.")).length;
    const entry = { from: name, records: String(missing.length), revocations: String(revocations) };
    log.warn(entry, "the store had lost access records; adopted them from a member");
    audit("access-adopted", { by: "coordinator", ...entry });
    return accept(undefined);
  }
}

function partsOf(records: AccessRecords, nowMs: number): ReadonlyMap<string, readonly Entry[]> {
  const all = [
    ...wholeKinds.flatMap((kind) => entriesOf(records, kind)),
    ...records
      .all("gossip")
      .toSorted(([a], [b]) => Number(a) - Number(b))
      .slice(-gossipKeysKept)
      .map(([number, record]): Entry => [`gossip.${number}`, record]),
  ];
  const used = entriesOf(records, "used").filter(([key]) => isOfOpenToken(key, records, nowMs));
  const isReusable = ([key]: Entry): boolean => records.has(`reusable.${idOf(key)}`);
  const nodes = used.filter((entry) => !isReusable(entry));
  all.push(...used.filter(isReusable));
  const parts = new Map([
    ["all", all],
    ["nodes", nodes],
  ]);
  const hasLapsed = records.lapseTest(nowMs);
  for (const [serial, record] of records.all("certificate")) {
    if (hasLapsed(record)) continue;
    const [entry, revoked]: [Entry, object | undefined] = [
      [`certificate.${serial}`, record],
      records.get("revoked", serial),
    ];
    if (revoked !== undefined) all.push([`revoked.${serial}`, revoked]);
    if (revoked !== undefined || !isNodeRole(record.role)) all.push(entry);
    else {
      nodes.push(entry);
      parts.set(ownPart(record), [...(parts.get(ownPart(record)) ?? []), entry]);
    }
  }
  for (const admission of openAdmissions(records)) {
    const entry: Entry = [`admission.${admission.id}`, admission];
    nodes.push(entry);
    parts.get(ownPart({ role: "agent", name: admission.name }))?.push(entry);
  }
  return parts;
}

function receiptsFor(member: Subject, { key, parts, sealed }: Edition): readonly Buffer[] {
  return ["all", member.role === "agent" ? ownPart(member) : "nodes"].map((part) => {
    const receipt = sealed.get(part) ?? encrypt(parts.get(part) ?? [], key);
    sealed.set(part, receipt);
    return receipt;
  });
}

/** `shown`: records that `known` lacks. Revocations come first, so that no revoked certificate is valid for a moment. */
function missingOf(shown: AccessRecords, known: AccessRecords, nowMs: number): readonly Entry[] {
  const hasLapsed = known.lapseTest(nowMs);
  const isCurrent = (serial: string): boolean => {
    const record = known.get("certificate", serial) ?? shown.get("certificate", serial);
    return record !== undefined && !hasLapsed(record);
  };
  const revoked = new Map(shown.all("revoked").filter(([serial]) => isCurrent(serial)));
  const valid = known.possiblyValid(nowMs);
  const adopted = shown.unrevoked().filter(([serial]) => isCurrent(serial));
  // A member may have renewed a certificate while its revocation was lost.
  for (const [serial, revocation] of [...revoked])
    for (const [other, record] of valid)
      if (isRenewalOf(known.get("certificate", serial), record) && record.atMs > revocation.atMs)
        revoked.set(other, revocation);
  // A restore revokes the certificates of the lost hosts, and does not know those that they got after the backup.
  for (const [serial, revocation] of known.all("revoked"))
    for (const [other, record] of adopted)
      if (isRenewalOf(known.get("certificate", serial), record) && record.atMs < revocation.atMs)
        revoked.set(other, revocation);
  const admitted = new Set(known.all("admission").map(([, { id }]) => id));
  const present = new Set(
    [...valid, ...adopted].flatMap(([serial, { natsKey }]) =>
      revoked.has(serial) || known.has(`revoked.${serial}`) ? [] : [natsKey],
    ),
  );
  return [
    ...Array.from(revoked, ([serial, record]): Entry => [`revoked.${serial}`, record]),
    ...entriesOf(shown, "used").filter(([key]) => isOfOpenToken(key, known, nowMs)),
    ...[...wholeKinds, "gossip" as const].flatMap((kind) => entriesOf(shown, kind)),
    ...entriesOf(shown, "certificate").filter(([key]) => isCurrent(idOf(key))),
    ...shown
      .all("admission")
      .filter(([id, { natsKey }]) => !admitted.has(id) && present.has(natsKey))
      .map(([id, record]): Entry => [`admission.${id}`, record]),
  ];
}

/** A renewal keeps the key for NATS. A host that joins under the same name has another one. */
function isRenewalOf(
  earlier: RecordOf<"certificate"> | undefined,
  { name, natsKey }: RecordOf<"certificate">,
): boolean {
  return natsKey !== undefined && name === earlier?.name && natsKey === earlier.natsKey;
}

const ownPart = ({ role, name }: Subject): string => `${role} ${name}`;
const idOf = (key: string): string => key.slice(key.indexOf(".") + 1);

function isOfOpenToken(key: string, records: AccessRecords, nowMs: number): boolean {
  const token = records.get("token", idOf(key)) ?? records.get("reusable", idOf(key));
  return (token?.expiresAtMs ?? 0) > nowMs;
}

function entriesOf(records: AccessRecords, kind: Parameters<AccessRecords["all"]>[0]): Entry[] {
  return records.all(kind).map(([id, record]) => [`${kind}.${id}`, record]);
}

/** The initialisation vector follows from the content, so that all coordinators make the same receipt. */
function encrypt(entries: readonly Entry[], key: Buffer): Buffer {
  const plain = JSON.stringify(entries.toSorted(([a], [b]) => (a < b ? -1 : 1)));
  const iv = createHmac("sha256", key.subarray(keyBytes)).update(plain).digest().subarray(0, ivBytes);
  const cipher = createCipheriv("aes-256-gcm", key.subarray(0, keyBytes), iv);
  const data = Buffer.concat([cipher.update(plain), cipher.final()]);
  return Buffer.concat([iv, cipher.getAuthTag(), data]);
}

/** Empty if the receipt was changed, or is of another cluster. */
function decrypt(receipt: Uint8Array, key: Buffer): readonly Entry[] {
  try {
    const iv = receipt.subarray(0, ivBytes);
    const cipher = createDecipheriv("aes-256-gcm", key.subarray(0, keyBytes), iv, { authTagLength: tagBytes });
    cipher.setAuthTag(receipt.subarray(ivBytes, ivBytes + tagBytes));
    return JSON.parse(Buffer.concat([cipher.update(receipt.subarray(ivBytes + tagBytes)), cipher.final()]).toString());
  } catch {
    return [];
  }
}
