/**
 * Calls to a gRPC server with limits on time and size, and with an abort signal. A call throws the ServiceError of
 * grpc-js, which `fromServiceError` reads, or the abort reason.
 */
import {
  type CallOptions,
  type ChannelCredentials,
  type Client,
  type ClientOptions,
  type ClientReadableStream,
  type ClientUnaryCall,
  credentials,
  Metadata,
  type ServiceError,
} from "@grpc/grpc-js";
import { endpointForms, parseEndpoint } from "../../../runtime/endpoint.ts";
import { Identity } from "../../authority/identity.ts";
import { ownIdentity } from "../../authority/own-identity.ts";
import { keepaliveTimeMs, keepaliveTimeoutMs, messageBytesMax, trackerWindowBytes } from "../limits.ts";
import { limitAttempts } from "./connection-attempt.ts";
import { MemberCredentials } from "./secure-channel.ts";
import { tlsCredentials } from "./tls-credentials.ts";

/** A client class of src/cluster/gen. */
export interface ClientConstructor<C extends Client> {
  new (address: string, channelCredentials: ChannelCredentials, options?: Partial<ClientOptions>): C;
  readonly serviceName: string;
}

const reconnectInitialMs = 100;
const reconnectMaxMs = 2_000;

/** For {@link dial}: a connection that carries many flows, perhaps over a long distance. */
export const wideWindow: Partial<ClientOptions> = { "grpc-node.flow_control_window": trackerWindowBytes };

/** PEM texts. */
export interface TlsOptions {
  /** Certificates of the authorities that the server's certificate is checked against. Default: those of Node.js. */
  readonly ca?: string | Uint8Array;
  /** Certificate and key of the client, for servers that ask for them. */
  readonly certificate?: string | Uint8Array;
  readonly key?: string | Uint8Array;
}

/** Throws if the endpoint is invalid. */
export function checkEndpoint(endpoint: string): void {
  if (parseEndpoint(endpoint) === undefined) throw new Error(`${endpoint}: not an endpoint; expected ${endpointForms}`);
}

/**
 * A client with its own connection. Close it with `close()`. Throws if the endpoint is invalid. `security`: the identity that it
 * uses, or its TLS settings for a server of another kind. Default: the identity of this process.
 */
export function dial<C extends Client>(
  Constructor: ClientConstructor<C>,
  endpoint: string,
  options: Partial<ClientOptions> = {},
  security: TlsOptions | Identity | undefined = ownIdentity(),
): C {
  checkEndpoint(endpoint);
  const channel =
    security instanceof Identity
      ? new MemberCredentials(security, Constructor.serviceName)
      : channelCredentials(endpoint, security);
  const client = new Constructor(endpoint, channel, {
    "grpc.max_receive_message_length": messageBytesMax,
    "grpc.max_send_message_length": messageBytesMax,
    "grpc.keepalive_time_ms": keepaliveTimeMs,
    "grpc.keepalive_timeout_ms": keepaliveTimeoutMs,
    "grpc.initial_reconnect_backoff_ms": reconnectInitialMs,
    "grpc.max_reconnect_backoff_ms": reconnectMaxMs,
    "grpc.enable_channelz": 0,
    "grpc.use_local_subchannel_pool": 1,
    // Members of a cluster reach each other directly. A proxy that the environment names is for other servers.
    "grpc.enable_http_proxy": 0,
    ...options,
  });
  limitAttempts(client);
  return client;
}

function channelCredentials(endpoint: string, tls: TlsOptions | undefined): ChannelCredentials {
  if (tls === undefined) return credentials.createInsecure();
  const [ca, key, certificate] = [tls.ca, tls.key, tls.certificate].map((pem) =>
    pem === undefined ? undefined : Buffer.from(pem),
  );
  return tlsCredentials(endpoint, ca, key, certificate);
}

type UnaryMethod<Request, Response> = (
  request: Request,
  metadata: Metadata,
  options: Partial<CallOptions>,
  callback: (error: ServiceError | null, response: Response) => void,
) => ClientUnaryCall;

type StreamMethod<Request, Response> = (
  request: Request,
  metadata: Metadata,
  options: Partial<CallOptions>,
) => ClientReadableStream<Response>;

/** Names of the client's methods with this shape. */
type MethodName<C, Shape> = { [Name in keyof C]: C[Name] extends Shape ? Name : never }[keyof C];
// biome-ignore lint/suspicious/noExplicitAny: only the shape matters here; UnaryTypes and StreamTypes infer the types.
export type UnaryMethodName<C> = MethodName<C, UnaryMethod<any, any>>;
// biome-ignore lint/suspicious/noExplicitAny: as above.
export type StreamMethodName<C> = MethodName<C, StreamMethod<any, any>>;
export type UnaryTypes<Method> =
  Method extends UnaryMethod<infer Request, infer Response> ? [Request, Response] : never;
export type StreamTypes<Method> =
  Method extends StreamMethod<infer Request, infer Response> ? [Request, Response] : never;

export interface CallBounds {
  readonly signal: AbortSignal;
  readonly deadlineMs: number;
}

/** `unary(client, "getRemap", { id }, { signal, deadlineMs })` */
export async function unary<C extends Client, Name extends UnaryMethodName<C>>(
  client: C,
  method: Name,
  request: UnaryTypes<C[Name]>[0],
  { signal, deadlineMs }: CallBounds,
): Promise<UnaryTypes<C[Name]>[1]> {
  signal.throwIfAborted();
  const { promise, resolve, reject } = Promise.withResolvers<UnaryTypes<C[Name]>[1]>();
  const invoke = client[method] as UnaryMethod<unknown, UnaryTypes<C[Name]>[1]>;
  const call = invoke.call(
    client,
    request,
    new Metadata(),
    { deadline: Date.now() + deadlineMs },
    (error, response) => {
      if (error === null) resolve(response);
      else reject(signal.aborted ? signal.reason : error);
    },
  );
  const cancel = (): void => call.cancel();
  signal.addEventListener("abort", cancel, { once: true });
  try {
    return await promise;
  } finally {
    signal.removeEventListener("abort", cancel);
  }
}

/**
 * The messages of a server stream until it ends. Leaving the loop cancels the call. Without `deadlineMs`, its duration
 * is not limited.
 */
export async function* serverStream<C extends Client, Name extends StreamMethodName<C>>(
  client: C,
  method: Name,
  request: StreamTypes<C[Name]>[0],
  { signal, deadlineMs }: { readonly signal: AbortSignal; readonly deadlineMs?: number },
): AsyncGenerator<StreamTypes<C[Name]>[1], void, undefined> {
  signal.throwIfAborted();
  const invoke = client[method] as StreamMethod<unknown, StreamTypes<C[Name]>[1]>;
  const deadline = deadlineMs === undefined ? {} : { deadline: Date.now() + deadlineMs };
  const call = invoke.call(client, request, new Metadata(), deadline);
  const cancel = (): void => call.cancel();
  signal.addEventListener("abort", cancel, { once: true });
  try {
    for await (const message of call) yield message as StreamTypes<C[Name]>[1];
    signal.throwIfAborted();
  } catch (error) {
    signal.throwIfAborted();
    throw error;
  } finally {
    signal.removeEventListener("abort", cancel);
    call.cancel();
  }
}
