/**
 * The cluster's authority as every coordinator runs it. The authority's key is in a file of the coordinators' hosts. Tokens,
 * certificates, revocations and gossip keys are records in NATS, which each coordinator mirrors.
 *
 * Each record is created once, so coordinators need no leader for it. Known records are kept in a file too: if the store was
 * lost, they are stored again.
 */

import type { Authority } from "../../cluster/authority/certificate.ts";
import type { Identity, Trust } from "../../cluster/authority/identity.ts";
import type { NatsUser } from "../../cluster/authority/nats-permissions.ts";
import { reloadCheckKey, withReloadCheck } from "../../cluster/authority/reload-check.ts";
import { isNodeRole, type Role, type Subject } from "../../cluster/authority/role.ts";
import { faultAt } from "../../cluster/authority/validity.ts";
import type { KvBucket } from "../../cluster/bus/kv.ts";
import type {
  AdmissionRequest,
  AuthorityApi,
  ClusterSettings,
  CreatedToken,
  CredentialList,
  CredentialView,
  Joined,
  OfferedAuthority,
  RenewalRequest,
  UserAdded,
  UserKeys,
} from "../../cluster/rpc/server/authority-server.ts";
import { accept, type Result, refuse } from "../../core/api/result.ts";
import { type Clock, stepDetector } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { nextPulse } from "../../runtime/pulse.ts";
import { AccessReceipts } from "./access-receipts.ts";
import { AccessStore } from "./access-store.ts";
import { EphemeralHosts } from "./ephemeral-hosts.ts";
import { grantedNames, type Resolver } from "./granted-names.ts";
import { HostCertificates } from "./host-certificates.ts";
import { Issuer } from "./issuer.ts";
import { AccessRecords } from "./records.ts";
import { ReusableTokens, type StoredNodes } from "./reusable-tokens.ts";
import { type RevocationParts, revoke, rotateGossipKey } from "./revocation.ts";
import { Rotation } from "./rotation.ts";
import { SigningKeys } from "./signing-keys.ts";
import { StoredPlans } from "./stored-plans.ts";
import { Tokens } from "./tokens.ts";

export interface AuthorityKeys extends Authority {
  /** The cluster accepts connections without a certificate until an operator ends that. */
  readonly plainAccepted: boolean;
}

export interface ClusterAuthorityOptions {
  readonly keys: AuthorityKeys;
  /** Records that an earlier run has saved on this host. */
  readonly known: Readonly<Record<string, string>>;
  /** Called with all records after every change. */
  readonly onRecords: (records: Readonly<Record<string, string>>) => void | Promise<void>;
  /** Called with all users of NATS after every change, and regularly. Resolves when nats-server knows them. */
  readonly onNatsUsers: (users: readonly NatsUser[], trust: Trust, plainAtFirst: boolean) => Promise<void>;
  /** Called before `onNatsUsers`, with the authority of the coordinators' certificates, and all that nodes trust. */
  readonly onKeys?: (keys: AuthorityKeys, trusted: string) => Promise<void>;
  /** The NATS servers that answer with a certificate of another authority than this one. */
  readonly natsOutside?: (authority: string) => Promise<readonly string[]>;
  /** Further names of coordinators and NATS servers than those in `settings`. */
  readonly reservedNames?: readonly string[];
  readonly resolver?: Resolver;
  readonly openBucket: (signal: AbortSignal) => Promise<KvBucket>;
  /** Whether the NATS server of this coordinator checks the members' keys. */
  readonly natsChecksKeys: (signal: AbortSignal) => Promise<boolean>;
  /** The NATS servers that refuse the key with this seed. */
  readonly natsRefusing: (seed: string) => Promise<readonly string[]>;
  /** Whether the NATS server of this coordinator has the streams in an account of their own. */
  readonly natsHasAccounts: () => Promise<boolean>;
  readonly settings: () => ClusterSettings;
  /** Whether this coordinator has left the cluster. Its records then no longer change. */
  readonly isRemoved?: () => boolean;
  /** The identities of this coordinator and of the other services on its host. */
  readonly hostIdentities?: () => readonly Identity[];
  /** Serial numbers of the certificates that members have shown, and that are not yet valid. The records don't tell that. */
  readonly notYetValid?: () => ReadonlySet<string>;
  /** Without it, no reusable token admits a host. */
  readonly storedNodes?: StoredNodes;
  /** Publishes to the audit. */
  readonly audit: (action: string, entry: Readonly<Record<string, string>>) => void;
  readonly clock: Clock;
  readonly log: Logger;
}

/** NATS must learn of changed members soon after a full disk has room again. */
const applyRetryMs = 5_000;
const natsCheckTimeoutMs = 500;
const hostCheckMs = 3_000;
/** Certificates that will still be valid after this time are not read again before, unless the clock is set. */
const hostRereadMs = 30_000;
/** A server needs a moment to load changed users. */
const reloadWaitsMs = [200, 400, 800];

const noResolver: Resolver = { ownAddresses: () => [], addressesOf: async () => [] };

export class ClusterAuthority implements AuthorityApi {
  readonly plans: StoredPlans;
  readonly #options: ClusterAuthorityOptions;
  readonly #records = new AccessRecords();
  readonly #store: AccessStore;
  readonly #keys: SigningKeys;
  readonly #parts: RevocationParts;
  readonly #issuer: Issuer;
  readonly #tokens: Tokens;
  readonly reusableTokens: ReusableTokens;
  readonly ephemeralHosts: EphemeralHosts;
  readonly host: HostCertificates;
  readonly rotation: Rotation;
  readonly receipts: AccessReceipts;
  /** The changes of the records that `onRecords` has seen. */
  #keptChanges = 0;
  #retry: Disposable | undefined;

  constructor(options: ClusterAuthorityOptions) {
    this.#options = options;
    this.#store = new AccessStore({ ...options, records: this.#records, apply: () => this.#apply() });
    this.plans = new StoredPlans(this.#records, this.#store, () => this.#apply());
    this.receipts = new AccessReceipts({ ...options, records: this.#records, store: this.#store });
    for (const [key, text] of Object.entries(options.known)) this.#records.add(key, text);
    this.#keys = new SigningKeys(options.keys, this.#records);
    const parts = { ...options, keys: this.#keys, records: this.#records, store: this.#store, plans: this.plans };
    this.#parts = parts;
    this.#issuer = new Issuer(parts);
    this.host = new HostCertificates({ ...parts, issuer: this.#issuer, apply: () => this.#apply() });
    this.#tokens = new Tokens(parts);
    this.reusableTokens = new ReusableTokens({ storedNodes: () => undefined, ...parts, tokens: this.#tokens });
    this.ephemeralHosts = new EphemeralHosts(parts);
    this.rotation = new Rotation({
      natsOutside: async () => [],
      ...parts,
      rotateGossipKey: (by) => this.rotateGossipKey(by),
    });
  }

  get users(): readonly NatsUser[] {
    return this.#records.natsUsers(this.#nowMs());
  }

  get revokedNodes(): ReadonlySet<string> {
    return this.#records.revokedNodes(this.#nowMs());
  }

  /** Follows the store until the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    // nats-server does not start with a list of users that it can't read, as version 0.2.0 wrote for some names.
    if (this.users.length > 0) await this.#apply();
    await Promise.all([this.#store.run(signal), this.rotation.run(signal), this.#followClock(signal)]);
    this.#retry?.[Symbol.dispose]();
  }

  /** Keeps this host's certificates and the users of its NATS server right for the time that its clock shows. */
  async #followClock(signal: AbortSignal): Promise<void> {
    const { hostIdentities = () => [], clock, log } = this.#options;
    const hasStepped = stepDetector(clock);
    let rereadMs = 0;
    while (!signal.aborted) {
      const isStep = hasStepped();
      const identities = isStep || clock.monotonicMs() >= rereadMs ? hostIdentities() : [];
      if (identities.length > 0)
        rereadMs = identities.every((each) => staysValid(each, clock.nowMs())) ? clock.monotonicMs() + hostRereadMs : 0;
      for (const identity of identities)
        await this.host
          .renewInvalid(identity)
          .catch((error: unknown) => log.error({ error }, "could not replace a certificate of this host"));
      if (isStep && this.users.length > 0) await this.#apply();
      await this.host.storeRecords();
      await nextPulse(clock, hostCheckMs, signal).catch(() => undefined);
    }
  }

  async #apply(): Promise<void> {
    const { onRecords, onNatsUsers, onKeys, log } = this.#options;
    await onKeys?.({ ...this.#options.keys, ...this.#keys.current }, this.#trusted("coordinator")).catch(
      (error: unknown) => log.error({ error }, "could not store the CA, or the certificate of nats-server"),
    );
    try {
      await onNatsUsers(withReloadCheck(this.users, this.#keys.current.key), this.#trust(), this.#plainAtFirst);
      const { changes } = this.#records;
      if (changes !== this.#keptChanges) await onRecords(this.#records.entries());
      this.#keptChanges = changes;
    } catch (error) {
      log.error({ error }, "could not apply a change of the cluster's members on this host");
      this.#retry?.[Symbol.dispose]();
      this.#retry = this.#options.clock.after(applyRetryMs, () => void this.#apply());
    }
  }

  async join(request: AdmissionRequest): Promise<Result<Joined>> {
    const { settings, audit } = this.#options;
    const reusable = this.#records.get("reusable", request.token);
    const redeemed = await (reusable ? this.reusableTokens.redeem(request, reusable) : this.#tokens.redeem(request));
    if (!redeemed.ok) return redeemed;
    const { role, name } = redeemed.value;
    const { publicKey, natsKey, peer = "" } = request;
    // A service that is reached at other names renews its certificate when it starts.
    const asked = role === "coordinator" ? [peer, ...(request.names ?? [])] : role === "tracker" ? [peer] : [];
    const names = await this.#granted(role, asked, peer);
    const certificate = await this.#issuer.issue({ subject: { role, name }, publicKey, natsKey, names });
    if (!certificate.ok) return certificate;
    audit("node-joined", { name, role, by: `token ${request.token}` });
    return accept({
      ...{ role, name },
      certificate: certificate.value,
      authority: this.#trusted(role),
      authorityKey: role === "coordinator" ? this.#keys.current.key : "",
      trust: this.#trust(role),
      settings: settings(),
    });
  }

  async renew(caller: Subject, publicKey: string, request: RenewalRequest = {}): Promise<Result<string>> {
    const { serial, missing = [], peer = "" } = request;
    const known = this.#records.valid(this.#nowMs()).filter(([, record]) => isSame(record, caller));
    // The gRPC server may not know of a revocation yet.
    if (known.length === 0)
      return refuse("ACCESS_DENIED", `${caller.name} has no valid certificate: join again with a new token`);
    // Two identities of one person have different keys for NATS.
    const [, held] = known.find(([id]) => id === serial) ?? known.toSorted(([, a], [, b]) => b.atMs - a.atMs)[0] ?? [];
    const names = await this.#granted(caller.role, request.names ?? [], peer);
    if (missing.length > 0 && !missing.some((name) => names.includes(name))) return accept("");
    return await this.#issuer.issue({
      subject: caller,
      publicKey,
      natsKey: held?.natsKey,
      names,
      replacedUntilMs: held?.expiresAtMs,
    });
  }

  async offeredAuthority(role: Role): Promise<OfferedAuthority> {
    if (!isNodeRole(role)) await this.#keys.addKeyIdentifiers();
    const phase = this.#keys.rotation?.phase;
    return { authority: phase === undefined ? "" : this.#trusted(role), rotating: (phase ?? "ended") !== "ended" };
  }

  trust(role: Role): Result<Trust> {
    // The caller would lose its gossip keys and its revocations. With this code it asks another coordinator.
    if (this.#records.changes === 0)
      return refuse("NOT_LEADER", "this coordinator has not read the members from NATS yet");
    if (this.#options.isRemoved?.()) return refuse("NOT_LEADER", "this coordinator is removed from the cluster");
    return accept(this.#trust(role));
  }

  settings(): ClusterSettings {
    return this.#options.settings();
  }

  async createToken(subject: Subject, lifetimeMs: number, by: string): Promise<Result<CreatedToken>> {
    const created = await this.#tokens.create(subject, lifetimeMs, by);
    return created.ok ? accept({ ...created.value, endpoint: this.settings().coordinators[0] ?? "" }) : created;
  }

  async addUser(subject: Subject, { publicKey, natsKey }: UserKeys, by: string): Promise<Result<UserAdded>> {
    const { settings, audit } = this.#options;
    const certificate = await this.#issuer.issue({ subject, publicKey, natsKey, names: [] });
    if (!certificate.ok) return certificate;
    await this.rotation.notePerson({ ...subject, natsKey }, certificate.value);
    await this.#keys.addKeyIdentifiers();
    audit("user-added", { ...subject, by });
    return accept({
      certificate: certificate.value,
      authority: this.#trusted(subject.role),
      coordinators: settings().coordinators,
    });
  }

  async credentials(): Promise<Result<CredentialList>> {
    const nowMs = this.#nowMs();
    const newest = new Set(this.#records.members(nowMs).map(([serial]) => serial));
    const notYetValid = this.#options.notYetValid?.();
    const credentials = this.#records
      .all("certificate")
      .flatMap(([serial, { role, name, expiresAtMs }]): CredentialView[] => {
        const view = { role, name, serial, expiresAtMs, revoked: this.#records.has(`revoked.${serial}`) };
        if (expiresAtMs <= nowMs) return newest.has(serial) ? [{ ...view, fault: "expired" }] : [];
        return [notYetValid?.has(serial) ? { ...view, fault: "not-yet-valid" } : view];
      });
    return accept({
      credentials,
      plainAccepted: this.#trust().plainAccepted,
      natsOpen: await this.#isNatsOpen(),
      rotation: await this.rotation.underWay(),
      natsOutdated: await this.outdatedNats(),
      natsAccountShared: this.#plainAtFirst && !(await this.#options.natsHasAccounts()),
    });
  }

  /** The NATS servers that have not loaded the present users. They admit revoked members, and refuse new ones. */
  async outdatedNats(): Promise<readonly string[]> {
    const { natsRefusing, clock } = this.#options;
    const refusing = (): Promise<readonly string[]> =>
      natsRefusing(reloadCheckKey(this.users, this.#keys.current.key).seed);
    for (const waitMs of reloadWaitsMs) {
      if ((await refusing()).length === 0) return [];
      await new Promise<void>((resolve) => clock.after(waitMs, resolve));
    }
    return await refusing();
  }

  revoke(name: string, kind: "node" | "user", by: string): Promise<Result<number>> {
    return revoke(this.#parts, name, kind, by);
  }

  rotateGossipKey(by: string): Promise<Result<number>> {
    return rotateGossipKey(this.#parts, by);
  }

  async requireCertificates(by: string): Promise<Result<void>> {
    if (!this.#plainAtFirst) return accept(undefined);
    // Members would insist on TLS, which such a server never offers.
    if (await this.#isNatsOpen())
      return refuse(
        "WRONG_PHASE",
        "nats-server does not check keys yet: include nats-users.conf in its configuration, and restart it",
      );
    const closed = await this.#store.create("closed.1", { atMs: this.#nowMs(), by });
    if (!closed.ok) return closed;
    this.#options.audit("certificates-required", { by });
    return accept(undefined);
  }

  #granted(role: Role, names: readonly string[], peer: string): Promise<readonly string[]> {
    const { settings, reservedNames = [], resolver = noResolver } = this.#options;
    const { coordinators, nats } = settings();
    return grantedNames({ role, names, peer, reserved: [...coordinators, ...nats, ...reservedNames] }, resolver);
  }

  #trusted(role: Role): string {
    return this.#keys.trustedBy(role, this.#nowMs());
  }

  /** Whether the cluster began without certificates. A coordinator that joined later knows it only from the records. */
  get #plainAtFirst(): boolean {
    return this.#options.keys.plainAccepted || this.#records.has("closed.1");
  }

  /** False also if NATS can't be reached; other checks report that. */
  async #isNatsOpen(): Promise<boolean> {
    return !(await this.#options.natsChecksKeys(this.#options.clock.timeout(natsCheckTimeoutMs)).catch(() => true));
  }

  #trust(role: Role = "coordinator"): Trust {
    return this.#records.trust(role, this.#options.keys.plainAccepted, this.#nowMs());
  }

  #nowMs(): number {
    return this.#options.clock.nowMs();
  }
}

function isSame(a: Subject, b: Subject): boolean {
  return a.role === b.role && a.name === b.name;
}

function staysValid(identity: Identity, nowMs: number): boolean {
  try {
    return [nowMs, nowMs + hostRereadMs].every((atMs) => faultAt(identity.validity, atMs) === undefined);
  } catch {
    // The renewal reports a certificate that can't be read.
    return false;
  }
}
