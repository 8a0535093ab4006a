/** One coordinator's tokens and access records in simulated time. A certificate is only its record, because signing takes real time. */
import pino from "pino";
import { createAuthority } from "../../src/cluster/authority/certificate.ts";
import {
  parseReusableToken,
  type ReusableTerms,
  type ReusableToken,
} from "../../src/cluster/authority/reusable-token.ts";
import { AccessReceipts } from "../../src/coordinator/authority/access-receipts.ts";
import { AccessStore } from "../../src/coordinator/authority/access-store.ts";
import { EphemeralHosts } from "../../src/coordinator/authority/ephemeral-hosts.ts";
import { nodeLifetimeMs } from "../../src/coordinator/authority/issuer.ts";
import { AccessRecords } from "../../src/coordinator/authority/records.ts";
import { ReusableTokens, type StoredNodes } from "../../src/coordinator/authority/reusable-tokens.ts";
import { revoke } from "../../src/coordinator/authority/revocation.ts";
import { SigningKeys } from "../../src/coordinator/authority/signing-keys.ts";
import { Tokens } from "../../src/coordinator/authority/tokens.ts";
import type { Result } from "../../src/core/api/result.ts";
import type { MemoryKv, MemoryKvBucket } from "./memory-kv.ts";
import type { SimulatedClock } from "./simulated-clock.ts";

const authority = await createAuthority("test", Date.UTC(2026, 0, 1));
const settings = {
  coordinators: ["c1:1"],
  trackers: [],
  nats: [],
  seeds: [],
  fabric: [],
  publicPrefixes: [],
  shards: 1,
};
const defaultTerms = { prefix: "web-", limit: 2, lifetimeMs: 86_400_000, forgetAfterMs: 20_000 };

export class SimulatedAuthority implements Disposable {
  readonly records: AccessRecords = new AccessRecords();
  readonly audits: Readonly<Record<string, string>>[] = [];
  readonly bucket: MemoryKvBucket;
  readonly store: AccessStore;
  readonly tokens: ReusableTokens;
  readonly oneTime: Tokens;
  readonly hosts: EphemeralHosts;
  readonly receipts: AccessReceipts;
  readonly revoke: (name: string, by: string) => Promise<Result<number>>;
  storedNodes: StoredNodes = () => new Set();
  readonly #clock: SimulatedClock;
  readonly #end = new AbortController();

  constructor(server: MemoryKv, clock: SimulatedClock) {
    const { records } = this;
    const log = pino({ level: "silent" });
    this.#clock = clock;
    this.bucket = server.connect(clock);
    this.store = new AccessStore({ records, openBucket: async () => this.bucket, apply: async () => {}, clock, log });
    const audit = (action: string, entry: object): void => void this.audits.push({ action, ...entry });
    const keys = new SigningKeys(authority, records);
    const parts = { records, store: this.store, keys, plans: { plan: undefined }, audit, clock, log };
    this.oneTime = new Tokens(parts);
    const storedNodes: StoredNodes = () => this.storedNodes();
    this.tokens = new ReusableTokens({ ...parts, tokens: this.oneTime, storedNodes, settings: () => settings });
    this.hosts = new EphemeralHosts(parts);
    this.receipts = new AccessReceipts(parts);
    this.revoke = (name, by) => revoke(parts, name, "node", by);
    void this.store.run(this.#end.signal);
  }

  async createToken(terms: Partial<ReusableTerms> = {}): Promise<ReusableToken> {
    const created = await this.#clock.finish("a token", this.tokens.create({ ...defaultTerms, ...terms }, "alice"));
    const token = created.ok ? parseReusableToken(created.value.token) : undefined;
    if (token === undefined) throw new Error("no token was created");
    await this.#clock.advance(100);
    return token;
  }

  /** Returns "joined", or the refusal. The caller lets the time pass. `keys` stands for the host's keys. */
  async join({ id, secret }: ReusableToken, name: string, keys = name): Promise<string> {
    const record = this.records.get("reusable", id);
    if (record === undefined) return "unknown";
    const request = { token: id, secret, name, publicKey: keys, natsKey: keys, nowMs: this.#clock.nowMs() };
    const redeemed = await this.tokens.redeem(request, record);
    if (!redeemed.ok) return redeemed.error.message;
    await this.certify(name, keys);
    return "joined";
  }

  async certify(name: string, natsKey: string, role = "agent"): Promise<void> {
    const atMs = this.#clock.nowMs();
    const record = { role, name, natsKey, atMs, expiresAtMs: atMs + nodeLifetimeMs };
    await this.store.create(`certificate.${natsKey}-${atMs}`, record);
  }

  get revoked(): readonly string[] {
    return [...this.records.revokedNodes(this.#clock.nowMs())].sort();
  }

  [Symbol.dispose](): void {
    this.#end.abort();
  }
}
