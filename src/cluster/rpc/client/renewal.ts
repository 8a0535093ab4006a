/**
 * Renews a member's certificate: before it expires, when it lacks key identifiers or a name of its server, and when the
 * cluster's authority is replaced.
 */
import { hostname, networkInterfaces } from "node:os";
import type { Logger } from "../../../runtime/log.ts";
import { backoffBoundMs } from "../../../runtime/retry.ts";
import { filesWritten } from "../../../runtime/small-files.ts";
import type { Identity } from "../../authority/identity.ts";
import { createKeyPair } from "../../authority/key-pair.ts";
import { isNodeRole } from "../../authority/role.ts";
import { namesIn, serverNames } from "../../authority/server-names.ts";
import {
  generationOf,
  generationsIn,
  hasKeyIdentifiers,
  isNewer,
  issuerIn,
} from "../../authority/trusted-authorities.ts";
import { AuthorityServiceClient, type Trust } from "../../gen/baton/v1/authority.ts";
import { Failover } from "./failover.ts";

/** A certificate is renewed when less than this part of 30 days is left. */
const renewBeforeMs = 20 * 86_400_000;
/** If the coordinators' clocks differ, a new certificate may be due at once. The pause grows while they differ. */
const futileRetryInitialMs = 10_000;
const futileRetryMaxMs = 3_600_000;
/** A name that was refused is asked for again: DNS may know it later, or the coordinator of this host may start. */
const namesRetryInitialMs = 5_000;
const namesRetryMaxMs = 600_000;

export interface RenewalOptions {
  readonly identity: Identity;
  readonly coordinators: Failover;
  /** The endpoints of all coordinators. */
  readonly endpoints: () => readonly string[];
  /** Hosts or endpoints at which clients reach this member. */
  readonly places?: readonly string[];
  readonly log?: Logger;
}

export class Renewal {
  readonly #options: RenewalOptions;
  readonly #names: readonly string[];
  #refusals = 0;
  #futileRenewals = 0;
  /** By performance.now(), like the next one. */
  #askAtMs = 0;
  #renewAtMs = 0;

  constructor(options: RenewalOptions) {
    this.#options = options;
    this.#names = serverNames(options.places ?? []).filter((name) => name !== "localhost");
  }

  /** Acts on an answer to GetTrust. Throws if a call fails, or if the identity can't be stored. */
  async follow(
    { authority, rotating, nowMs }: Pick<Trust, "authority" | "rotating" | "nowMs">,
    signal: AbortSignal,
  ): Promise<void> {
    const { identity } = this.#options;
    const held = identity.content;
    // Coordinators before 0.3.0 send none. They also issue neither names nor key identifiers.
    const isCapable = authority !== "";
    identity.replace(isCapable && isNewer(authority, held.authority, held.certificate) ? { authority } : {});
    if (rotating && (await this.#report(signal))) {
      await this.#renew([], signal);
      await this.#report(signal);
    }
    if (!isNodeRole(held.role)) return;
    // The coordinator's clock decides, because it dates the new certificate.
    const isDue = (): boolean => identity.expiresAtMs - Number(nowMs ?? Date.now()) <= renewBeforeMs;
    if (isDue() && performance.now() >= this.#renewAtMs) {
      const { serial } = identity;
      await this.#renew([], signal);
      if (!isDue()) this.#futileRenewals = 0;
      else if (identity.serial !== serial) this.#pauseRenewals();
    } else if (isCapable && performance.now() >= this.#askAtMs) await this.#complete(signal);
  }

  #pauseRenewals(): void {
    this.#futileRenewals++;
    this.#renewAtMs = performance.now() + backoffBoundMs(this.#futileRenewals, futileRetryInitialMs, futileRetryMaxMs);
  }

  /** Returns whether the certificate must be renewed. */
  async #report(signal: AbortSignal): Promise<boolean> {
    const { identity, coordinators } = this.#options;
    const { authority, certificate } = identity.content;
    const { serial } = identity;
    // The coordinators retire the old authority by these reports.
    if (identity.file !== undefined) await filesWritten(identity.file);
    const stored = { serial, trusted: generationsIn(authority).newest, issuer: generationOf(certificate) };
    const terms = { signal, repeatable: true, skipsUnsupported: true };
    return (await coordinators.call(AuthorityServiceClient, "reportAuthority", stored, terms)).renew;
  }

  async #complete(signal: AbortSignal): Promise<void> {
    const { identity, log } = this.#options;
    const missing = (): string[] => this.#names.filter((name) => !namesIn(identity.content.certificate).includes(name));
    const isStrict = (): boolean => hasKeyIdentifiers(identity.content.certificate);
    if (isStrict() && missing().length === 0) return;
    await this.#renew(isStrict() ? missing() : [], signal);
    this.#refusals = isStrict() && missing().length === 0 ? 0 : this.#refusals + 1;
    if (this.#refusals === 0) return;
    this.#askAtMs = performance.now() + backoffBoundMs(this.#refusals, namesRetryInitialMs, namesRetryMaxMs);
    if (this.#refusals === 2 && missing().length > 0)
      log?.warn(
        { names: missing() },
        "the certificate lacks names, so only baton's own clients can use them: see docs/operations/security.md, Names in certificates",
      );
  }

  /** `missing`: the coordinator issues a certificate only if it grants one of these names. None: in any case. */
  async #renew(missing: string[], signal: AbortSignal): Promise<void> {
    const { identity, log } = this.#options;
    const { key, publicKey } = createKeyPair();
    const names = [...this.#names, ...(identity.subject.role === "coordinator" ? serverNames([hostname()]) : [])];
    const request = { publicKey, names, missing, serial: identity.serial };
    using local = this.#localFirst();
    const coordinators = local ?? this.#options.coordinators;
    const { certificate } = await coordinators.call(AuthorityServiceClient, "renew", request, {
      signal,
      repeatable: true,
      skipsUnsupported: true,
    });
    const held = identity.content;
    if (certificate === "" || issuerIn(held.authority, certificate) === undefined) return;
    if (generationOf(certificate) < generationOf(held.certificate)) return;
    identity.replace({ certificate, key });
    log?.info("renewed the certificate");
  }

  /** Only the coordinator of this host grants the names of this host to another node. Undefined: the host has none. */
  #localFirst(): Failover | undefined {
    if (this.#names.length === 0) return undefined;
    const addresses = Object.values(networkInterfaces()).flatMap((all) => all?.map(({ address }) => address) ?? []);
    const own = [...this.#names, ...serverNames(addresses)];
    const all = this.#options.endpoints();
    const local = all.filter((endpoint) => serverNames([endpoint]).some((name) => own.includes(name)));
    if (local.length === 0) return undefined;
    return new Failover([...new Set([...local, ...all])], { security: this.#options.identity });
  }
}
