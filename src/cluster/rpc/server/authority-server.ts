/** AuthorityService: validates requests, calls the coordinator's authority and encodes its answers. */

import { accept, type Result } from "../../../core/api/result.ts";
import type { CertificateFault } from "../../../core/api/status.ts";
import type { HeldReceipts, ReceiptAnswer } from "../../authority/access-receipt.ts";
import type { Trust } from "../../authority/identity.ts";
import { nodeRoles, type Role, type Subject, userRoles } from "../../authority/role.ts";
import { serverNamesMax } from "../../authority/server-names.ts";
import { tokenLifetimeMaxMs } from "../../authority/token.ts";
import {
  type AddUserRequest,
  AuthorityServiceService,
  type CreateReusableTokenRequest,
  type CreateTokenRequest,
  type GetTrustRequest,
  type JoinRequest,
  type RenewRequest,
  type RevokeRequest,
  type RevokeReusableTokenRequest,
  type RotateAuthorityRequest,
} from "../../gen/baton/v1/authority.ts";
import { decode, FieldFault, readCount, readId, readList, readName, readOneOf, readText } from "../codec/fields.ts";
import { EndpointFeed } from "./endpoint-feed.ts";
import { type CallContext, type OnBug, streamHandler, unaryHandler } from "./handler.ts";
import { type ReusableTokenApi, readTerms, tokenToProto } from "./reusable-token-server.ts";
import { type RotationApi, type RotationView, readProgress, rotationToProto } from "./rotation-server.ts";
import type { Service } from "./server.ts";

export interface AdmissionRequest {
  readonly token: string;
  readonly secret: string;
  readonly publicKey: string;
  readonly natsKey: string;
  readonly nowMs: number;
  /** Host names for the certificate of a coordinator. */
  readonly names?: readonly string[];
  /** With a reusable token: the name that the host asks for. */
  readonly name?: string;
  /** See JoinRequest in authority.proto. */
  readonly retrySecret?: string;
  /** The address from which the host calls. */
  readonly peer?: string;
}

/** See RenewRequest in authority.proto. */
export interface RenewalRequest {
  readonly names?: readonly string[];
  readonly missing?: readonly string[];
  readonly serial?: string;
  readonly peer?: string;
}

export interface OfferedAuthority {
  /** Empty: this coordinator does not know yet. */
  readonly authority: string;
  readonly rotating: boolean;
}

export interface ClusterSettings {
  readonly hosting?: boolean;
  readonly coordinators: readonly string[];
  readonly trackers: readonly string[];
  readonly nats: readonly string[];
  readonly seeds: readonly string[];
  readonly fabric: readonly string[];
  readonly publicPrefixes: readonly string[];
  readonly shards: number;
}

export interface Joined extends Subject {
  readonly certificate: string;
  readonly authority: string;
  /** Only for coordinators. */
  readonly authorityKey: string;
  readonly trust: Trust;
  readonly settings: ClusterSettings;
}

export interface CredentialView extends Subject {
  readonly serial: string;
  readonly expiresAtMs: number;
  readonly revoked: boolean;
  readonly fault?: CertificateFault;
}

export interface CredentialList {
  readonly credentials: readonly CredentialView[];
  readonly plainAccepted: boolean;
  readonly natsOpen: boolean;
  readonly natsAccountShared: boolean;
  readonly natsOutdated: readonly string[];
  readonly rotation: RotationView | undefined;
}

export interface UserKeys {
  readonly publicKey: string;
  readonly natsKey: string | undefined;
}

export interface CreatedToken {
  readonly token: string;
  readonly expiresAtMs: number;
  readonly endpoint: string;
}

export interface UserAdded {
  readonly certificate: string;
  readonly authority: string;
  readonly coordinators: readonly string[];
}

export interface AuthorityApi {
  join(asked: AdmissionRequest): Promise<Result<Joined>>;
  /** Returns an empty text if none of the missing names is granted. */
  renew(caller: Subject, publicKey: string, request: RenewalRequest): Promise<Result<string>>;
  offeredAuthority(role: Role): Promise<OfferedAuthority>;
  readonly rotation: RotationApi;
  readonly reusableTokens: ReusableTokenApi;
  readonly receipts: { exchange(caller: Subject, held: HeldReceipts | undefined): Promise<Result<ReceiptAnswer>> };
  trust(role: Role): Result<Trust>;
  settings(): ClusterSettings;
  createToken(subject: Subject, lifetimeMs: number, by: string): Promise<Result<CreatedToken>>;
  addUser(subject: Subject, keys: UserKeys, by: string): Promise<Result<UserAdded>>;
  credentials(): Promise<Result<CredentialList>>;
  /** Returns the number of certificates. */
  revoke(name: string, kind: "node" | "user", by: string): Promise<Result<number>>;
  /** Returns the time at which only the new key is in use. */
  rotateGossipKey(by: string): Promise<Result<number>>;
  requireCertificates(by: string): Promise<Result<void>>;
}

/** A public key in PEM is a fraction of this. */
const pemCharactersMax = 2_000;
const pemForm = /^-----BEGIN PUBLIC KEY-----\n[A-Za-z0-9+/=\n]+-----END PUBLIC KEY-----\n?$/;

export function authorityService(api: AuthorityApi, onBug: OnBug): Service {
  const answer = answers(onBug);
  const endpoints = new EndpointFeed(() => api.settings());
  return [
    AuthorityServiceService,
    {
      join: answer(readJoin, (asked, context) => api.join({ ...asked, peer: addressOf(context) }), joinedToProto),
      renew: answer(
        (request: RenewRequest) => readRenewal(request),
        async ({ publicKey, ...asked }, context) =>
          context.caller === undefined
            ? noCertificate
            : await api.renew(context.caller, publicKey, { ...asked, peer: addressOf(context) }),
        (certificate) => ({ certificate }),
      ),
      getTrust: answer(
        (request: GetTrustRequest) => request.held,
        async (held, { caller }) =>
          caller === undefined ? noCertificate : await trustAfterReceipts(api, caller, held),
        (trust) => ({ ...trust, endpoints: endpoints.current, nowMs: BigInt(Date.now()) }),
      ),
      watchEndpoints: streamHandler((_, { signal }) => endpoints.watch(signal), onBug),
      createToken: answer(
        (request: CreateTokenRequest) => ({ ...readToken(request), by: by(request) }),
        (asked) => api.createToken(asked.subject, asked.lifetimeMs, asked.by),
        (created) => ({ ...created, expiresAtMs: BigInt(created.expiresAtMs) }),
      ),
      addUser: answer(
        (request: AddUserRequest) => ({ ...readUser(request), by: by(request) }),
        (asked) => api.addUser(asked.subject, asked.keys, asked.by),
        (added) => ({ ...added, coordinators: [...added.coordinators] }),
      ),
      listCredentials: answer(
        () => ({}),
        () => api.credentials(),
        ({ credentials, natsOutdated, rotation, ...open }) => ({
          rotation: rotation && rotationToProto(rotation),
          natsOutdated: [...natsOutdated],
          credentials: credentials.map((view) => ({ ...view, expiresAtMs: BigInt(view.expiresAtMs) })),
          ...open,
        }),
      ),
      revoke: answer(
        (request: RevokeRequest) => ({
          name: readName("name", request.name),
          kind: request.user ? ("user" as const) : ("node" as const),
          by: by(request),
        }),
        (asked) => api.revoke(asked.name, asked.kind, asked.by),
        (certificates) => ({ certificates }),
      ),
      rotateGossipKey: answer(
        by,
        (who) => api.rotateGossipKey(who),
        (atMs) => ({ completeAtMs: BigInt(atMs) }),
      ),
      requireCertificates: answer(
        by,
        (who) => api.requireCertificates(who),
        () => ({}),
      ),
      ...rotationHandlers(api.rotation, onBug),
      ...reusableTokenHandlers(api.reusableTokens, onBug),
    },
  ];
}

function rotationHandlers(rotation: RotationApi, onBug: OnBug) {
  const answer = answers(onBug);
  return {
    rotateAuthority: answer(
      (request: RotateAuthorityRequest) => ({ ...request, by: readText("requested_by", request.requestedBy) }),
      (asked) => rotation.order(asked, asked.by),
      rotationToProto,
    ),
    reportAuthority: answer(
      readProgress,
      async (progress, { caller }) => (caller === undefined ? noCertificate : await rotation.report(caller, progress)),
      (renew) => ({ renew }),
    ),
  };
}

function reusableTokenHandlers(tokens: ReusableTokenApi, onBug: OnBug) {
  const answer = answers(onBug);
  return {
    createReusableToken: answer(
      (request: CreateReusableTokenRequest) => ({ terms: readTerms(request), by: by(request) }),
      (asked) => tokens.create(asked.terms, asked.by),
      (created) => ({ ...created, expiresAtMs: BigInt(created.expiresAtMs), endpoints: [...created.endpoints] }),
    ),
    listReusableTokens: answer(
      () => ({}),
      () => tokens.list(),
      (views) => ({ tokens: views.map(tokenToProto) }),
    ),
    revokeReusableToken: answer(
      (request: RevokeReusableTokenRequest) => ({ id: readText("id", request.id), by: by(request) }),
      (asked) => tokens.revoke(asked.id, asked.by),
      () => ({}),
    ),
  };
}

function by({ requestedBy }: { readonly requestedBy: string }): string {
  return readText("requested_by", requestedBy);
}

async function trustFor(api: AuthorityApi, role: Role): Promise<Result<ReturnType<typeof trustToProto>>> {
  const offered = await api.offeredAuthority(role);
  const trust = api.trust(role);
  return trust.ok ? { ok: true, value: { ...trustToProto(trust.value), ...offered } } : trust;
}

/** grpc-js puts no brackets around an IPv6 address. */
function addressOf({ peer }: CallContext): string {
  return peer().replace(/:\d+$/, "");
}

function readNames(field: string, names: readonly string[]): readonly string[] {
  return readList(field, names, 2 * serverNamesMax, (name, at) => readText(at, name));
}

function readRenewal({ publicKey, names, missing, serial }: RenewRequest) {
  return {
    ...{ publicKey: readPublicKey(publicKey), serial: readText("serial", serial) },
    ...{ names: readNames("names", names), missing: readNames("missing", missing) },
  };
}

const noCertificate = {
  ok: false,
  error: { code: "ACCESS_DENIED", message: "this call is about the caller's own certificate, and the caller has none" },
} as const;

function readJoin(request: JoinRequest): AdmissionRequest {
  return {
    token: readId("token", request.token),
    secret: readId("secret", request.secret),
    publicKey: readPublicKey(request.publicKey),
    natsKey: readId("nats_key", request.natsKey),
    nowMs: readCount("now_ms", request.nowMs),
    names: readNames("names", request.names),
    name: readText("name", request.name),
    retrySecret: readText("retry_secret", request.retrySecret),
  };
}

function readPublicKey(text: string): string {
  if (text.length > pemCharactersMax || !pemForm.test(text))
    throw new FieldFault("public_key", "a public key in PEM", "another text");
  return text;
}

export function readLifetime(value: bigint): number {
  const lifetimeMs = readCount("lifetime_ms", value);
  if (lifetimeMs === 0 || lifetimeMs > tokenLifetimeMaxMs)
    throw new FieldFault("lifetime_ms", `1 to ${tokenLifetimeMaxMs}`, lifetimeMs);
  return lifetimeMs;
}

function readToken(request: CreateTokenRequest) {
  const role = readOneOf("role", nodeRoles, request.role);
  const lifetimeMs = readLifetime(request.lifetimeMs);
  return { subject: { role, name: readName("name", request.name, "node") }, lifetimeMs };
}

function readUser(request: AddUserRequest) {
  const subject = { role: readOneOf("role", userRoles, request.role), name: readName("name", request.name, "person") };
  const natsKey = request.natsKey === "" ? undefined : readId("nats_key", request.natsKey);
  return { subject, keys: { publicKey: readPublicKey(request.publicKey), natsKey } };
}

function joinedToProto({ trust, settings, ...joined }: Joined) {
  const { coordinators, trackers, nats, seeds, fabric, publicPrefixes, shards } = settings;
  return {
    ...joined,
    trust: trustToProto(trust),
    settings: {
      hosting: settings.hosting ?? false,
      coordinators: [...coordinators],
      trackers: [...trackers],
      nats: [...nats],
      seeds: [...seeds],
      fabric: [...fabric],
      publicPrefixes: [...publicPrefixes],
      shards,
    },
  };
}

/** The caller's receipts may add revocations and keys. */
async function trustAfterReceipts(api: AuthorityApi, caller: Subject, held: HeldReceipts | undefined) {
  const answer = await api.receipts.exchange(caller, held);
  if (!answer.ok) return answer;
  const trust = await trustFor(api, caller.role);
  const receipts = { show: answer.value.show, receipts: [...answer.value.receipts] };
  return trust.ok ? accept({ ...trust.value, receipts }) : trust;
}

function trustToProto({ plainAccepted, revoked, gossip }: Trust) {
  return {
    plainAccepted,
    revoked,
    gossipMode: gossip?.mode ?? "",
    gossipKeys: gossip?.keys ?? [],
    authority: "",
    rotating: false,
  };
}

export function answers(onBug: OnBug) {
  return <Request, Asked, Value, Response>(
    read: (request: Request) => Asked,
    answer: (asked: Asked, context: CallContext) => Promise<Result<Value>>,
    write: (value: Value) => Response,
  ) =>
    unaryHandler(async (request: Request, context): Promise<Result<Response>> => {
      const asked: Result<Asked, string> = decode(() => read(request));
      if (!asked.ok) return { ok: false, error: { code: "INVALID_ARGUMENT", message: asked.error } };
      const reply = await answer(asked.value, context);
      return reply.ok ? { ok: true, value: write(reply.value) } : reply;
    }, onBug);
}
