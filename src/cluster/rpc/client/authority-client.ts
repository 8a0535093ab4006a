/** Administration of the cluster's members, for the command line. Methods throw `CallFailed`, or the abort reason. */

import type { ReusableTerms, ReusableTokenView } from "../../authority/reusable-token.ts";
import type { NodeRole, UserRole } from "../../authority/role.ts";
import { AuthorityServiceClient, type RotateAuthorityResponse } from "../../gen/baton/v1/authority.ts";
import { defaultRequester } from "./baton-client.ts";
import { Failover } from "./failover.ts";

export interface CreatedToken {
  readonly token: string;
  readonly expiresAtMs: number;
  /** Endpoint of a coordinator. */
  readonly endpoint: string;
}

export interface CreatedReusableToken extends Omit<CreatedToken, "endpoint"> {
  readonly id: string;
  /** Of all coordinators. */
  readonly endpoints: readonly string[];
}

export interface Credential {
  readonly role: string;
  readonly name: string;
  readonly serial: string;
  readonly expiresAtMs: number;
  readonly revoked: boolean;
  /** "expired" or "not-yet-valid". */
  readonly fault?: string | undefined;
}

export interface Credentials {
  readonly credentials: readonly Credential[];
  readonly plainAccepted: boolean;
  /** nats-server does not check the members' keys. */
  readonly natsOpen: boolean;
  /** All members share the NATS account that has the streams. */
  readonly natsAccountShared: boolean;
  /** NATS servers that have not loaded the present members. */
  readonly natsOutdated: readonly string[];
  /** Only while the authority is being replaced. */
  readonly rotation?: RotationProgress | undefined;
}

export type RotationProgress = RotateAuthorityResponse;

export interface AuthorityClientOptions {
  readonly endpoints: readonly string[];
  readonly signal: AbortSignal;
}

export class AuthorityClient implements Disposable {
  readonly #failover: Failover;
  readonly #requestedBy: string;
  readonly #once: { readonly signal: AbortSignal; readonly repeatable: false };
  readonly #again: { readonly signal: AbortSignal; readonly repeatable: true };

  constructor({ endpoints, signal }: AuthorityClientOptions) {
    this.#failover = new Failover(endpoints);
    this.#requestedBy = defaultRequester();
    this.#once = { signal, repeatable: false };
    this.#again = { signal, repeatable: true };
  }

  [Symbol.dispose](): void {
    this.#failover[Symbol.dispose]();
  }

  async createToken(role: NodeRole, name: string, lifetimeMs: number): Promise<CreatedToken> {
    const request = { role, name, lifetimeMs: BigInt(lifetimeMs), requestedBy: this.#requestedBy };
    const created = await this.#failover.call(AuthorityServiceClient, "createToken", request, this.#once);
    return { ...created, expiresAtMs: Number(created.expiresAtMs) };
  }

  async createReusableToken({ lifetimeMs, forgetAfterMs, ...terms }: ReusableTerms): Promise<CreatedReusableToken> {
    const durations = { lifetimeMs: BigInt(lifetimeMs), forgetAfterMs: BigInt(forgetAfterMs) };
    const request = { ...terms, ...durations, requestedBy: this.#requestedBy };
    const once = { ...this.#once, skipsUnsupported: true };
    const created = await this.#failover.call(AuthorityServiceClient, "createReusableToken", request, once);
    return { ...created, expiresAtMs: Number(created.expiresAtMs) };
  }

  async reusableTokens(): Promise<readonly ReusableTokenView[]> {
    const again = { ...this.#again, skipsUnsupported: true };
    const { tokens } = await this.#failover.call(AuthorityServiceClient, "listReusableTokens", {}, again);
    return tokens.map((one) => ({
      ...one,
      expiresAtMs: Number(one.expiresAtMs),
      forgetAfterMs: Number(one.forgetAfterMs),
    }));
  }

  async revokeReusableToken(id: string): Promise<void> {
    const request = { id, requestedBy: this.#requestedBy };
    const again = { ...this.#again, skipsUnsupported: true };
    await this.#failover.call(AuthorityServiceClient, "revokeReusableToken", request, again);
  }

  async addUser(role: UserRole, name: string, publicKey: string, natsKey: string) {
    const request = { role, name, publicKey, natsKey, requestedBy: this.#requestedBy };
    return await this.#failover.call(AuthorityServiceClient, "addUser", request, this.#once);
  }

  async credentials(): Promise<Credentials> {
    const answer = await this.#failover.call(AuthorityServiceClient, "listCredentials", {}, this.#again);
    const credentials = answer.credentials.map((one) => ({ ...one, expiresAtMs: Number(one.expiresAtMs) }));
    return { ...answer, credentials };
  }

  /** Returns the number of certificates. */
  async revoke(name: string, user: boolean): Promise<number> {
    const request = { name, user, requestedBy: this.#requestedBy };
    return (await this.#failover.call(AuthorityServiceClient, "revoke", request, this.#once)).certificates;
  }

  /** Returns the time from which only the new key is in use. */
  async rotateGossipKey(): Promise<number> {
    const request = { requestedBy: this.#requestedBy };
    return Number(
      (await this.#failover.call(AuthorityServiceClient, "rotateGossipKey", request, this.#once)).completeAtMs,
    );
  }

  /** Without an order, it only says how far the rotation is. */
  async rotateAuthority(order: { begin?: boolean; finish?: boolean; force?: boolean } = {}): Promise<RotationProgress> {
    const request = { begin: false, finish: false, force: false, ...order, requestedBy: this.#requestedBy };
    return await this.#failover.call(AuthorityServiceClient, "rotateAuthority", request, this.#again);
  }

  async requireCertificates(): Promise<void> {
    const request = { requestedBy: this.#requestedBy };
    await this.#failover.call(AuthorityServiceClient, "requireCertificates", request, this.#again);
  }
}
