/**
 * A gRPC server on TCP ports and Unix sockets, with health and reflection services.
 *
 * Owns its socket files: removes a file that a dead process left behind, fails if another process uses the file, and
 * deletes its files when the server ends.
 */

import { chmod, lstat, mkdir, unlink } from "node:fs/promises";
import { connect } from "node:net";
import { dirname } from "node:path";
import {
  Server,
  ServerCredentials,
  type ServerInterceptor,
  type ServiceDefinition,
  type UntypedServiceImplementation,
} from "@grpc/grpc-js";
import { type Endpoint, endpointForms, parseEndpoint } from "../../../runtime/endpoint.ts";
import { ListenFault } from "../../../runtime/listen-fault.ts";
import { ServiceError } from "../../../runtime/service-error.ts";
import type { Caller } from "../../authority/call-access.ts";
import type { Identity } from "../../authority/identity.ts";
import { ownIdentity } from "../../authority/own-identity.ts";
import { keepaliveTimeMs, keepaliveTimeoutMs, messageBytesMax } from "../limits.ts";
import { accessControl, type RefusedCall } from "./access.ts";
import type { ClockReadings } from "./clock-readings.ts";
import { healthService } from "./health.ts";
import { lenient, malformedRequests } from "./malformed.ts";
import { type ConnectionEnds, SecurePort } from "./secure-port.ts";

export type Service = readonly [definition: ServiceDefinition, implementation: UntypedServiceImplementation];

export interface GrpcServerOptions {
  /** "host:port" (port 0: any free one) or "unix:PATH". */
  readonly endpoints: readonly string[];
  readonly services: readonly Service[];
  /** Shuts the server down, as disposing it does. */
  readonly signal: AbortSignal;
  /** Whether the health service reports SERVING. Absent: always. */
  readonly ready?: () => boolean;
  /** Whom the server acts as. Without an identity, its ports have no TLS and everybody may make every call. */
  readonly identity?: Identity | undefined;
  /** Called for each call that the caller's role does not allow. */
  readonly onRefused?: (refused: RefusedCall) => void;
  /** Gets the times that members tell. */
  readonly clocks?: ClockReadings;
  /** Whether a revoked certificate is that of a host which the leader has forgotten. */
  readonly wasForgotten?: (serial: string) => boolean;
}

export interface GrpcServer extends AsyncDisposable {
  /** The bound endpoints with their real ports, in the order of the options. */
  readonly endpoints: readonly string[];
}

type TcpEndpoint = Endpoint & { readonly kind: "tcp" };

/** How long running calls may take to finish after a shutdown began. */
const shutdownGraceMs = 1_000;
/** Only the owner and the group of a socket file may connect to it. */
const socketMode = 0o660;

/** Rejects if an endpoint can't be bound, and releases all others. */
export async function serveGrpc(options: GrpcServerOptions): Promise<GrpcServer> {
  const { identity = ownIdentity(), onRefused = () => {} } = options;
  const ports: SecurePort[] = [];
  const callerAt = (ends: ConnectionEnds): Caller => callerOf(ports, ends);
  // A call does not say reliably by which kind of endpoint it came, so each kind has a server of its own.
  const isSecure = identity !== undefined;
  const local = !isSecure || options.endpoints.some(isUnix) ? await createServer(options, []) : undefined;
  const remote = isSecure ? await createServer(options, [accessControl({ identity, callerAt, onRefused })]) : undefined;
  const boundLocally: string[] = [];
  const end = onceOnly(async () => {
    await Promise.all([shutDown(local, boundLocally), shutDown(remote, [])]);
    for (const port of ports) await port[Symbol.asyncDispose]();
  });
  const bound: string[] = [];
  try {
    for (const text of options.endpoints) {
      const endpoint = parseEndpoint(text);
      if (endpoint === undefined) throw new Error(`${text}: not an endpoint; expected ${endpointForms}`);
      if (endpoint.kind === "tcp" && identity !== undefined && remote !== undefined) {
        const port = new SecurePort(remote, identity, options.clocks, options.wasForgotten);
        ports.push(port);
        bound.push(withPort(text, await listenSecurely(port, endpoint)));
      } else if (local !== undefined) {
        const real = await bind(local, endpoint);
        bound.push(real);
        boundLocally.push(real);
      }
    }
  } catch (error) {
    await end();
    throw error;
  }
  if (options.signal.aborted) await end();
  else options.signal.addEventListener("abort", () => void end(), { once: true });
  return { endpoints: bound, [Symbol.asyncDispose]: end };
}

function isUnix(text: string): boolean {
  return parseEndpoint(text)?.kind === "unix";
}

async function createServer(
  { services, ready }: GrpcServerOptions,
  interceptors: readonly ServerInterceptor[],
): Promise<Server> {
  const server = new Server({
    "grpc.max_receive_message_length": messageBytesMax,
    "grpc.max_send_message_length": messageBytesMax,
    "grpc.keepalive_time_ms": keepaliveTimeMs,
    "grpc.keepalive_timeout_ms": keepaliveTimeoutMs,
    // Nothing reads these statistics, and they cost time and memory for each connection.
    "grpc.enable_channelz": 0,
    interceptors: [malformedRequests, ...interceptors],
  });
  for (const [definition, implementation] of services) server.addService(lenient(definition), implementation);
  server.addService(...healthService(serviceNames(services), ready ?? (() => true)));
  const { addReflection } = await import("./reflection.ts");
  addReflection(server);
  return server;
}

function callerOf(ports: readonly SecurePort[], ends: ConnectionEnds): Caller {
  for (const port of ports) {
    const caller = port.callerAt(ends);
    if (caller !== undefined) return caller;
  }
  return { kind: "invalid", refusal: { cause: "other", text: "the connection has ended" } };
}

async function listenSecurely(port: SecurePort, { host, port: wanted, text }: TcpEndpoint): Promise<number> {
  try {
    return await port.listen(host, wanted);
  } catch (error) {
    throw new ListenFault("listen", text, error instanceof Error ? error : new Error(String(error)));
  }
}

function withPort(text: string, port: number): string {
  return `${text.slice(0, text.lastIndexOf(":"))}:${port}`;
}

function serviceNames(services: readonly Service[]): ReadonlySet<string> {
  const paths = services.flatMap(([definition]) => Object.values(definition).map((method) => method.path));
  return new Set(paths.map((path) => path.split("/")[1] ?? ""));
}

async function bind(server: Server, endpoint: Endpoint): Promise<string> {
  const { text } = endpoint;
  if (endpoint.kind === "unix") {
    await createDirectory(endpoint.path);
    await removeStaleSocket(endpoint.path);
  }
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync(text, ServerCredentials.createInsecure(), (error, boundPort) => {
      if (error === null) resolve(boundPort);
      else reject(new ListenFault("listen", text, error));
    });
  });
  if (endpoint.kind === "tcp") return withPort(text, port);
  await chmod(endpoint.path, socketMode);
  return text;
}

/** Directories below /run are gone after a reboot. */
async function createDirectory(path: string): Promise<void> {
  try {
    await mkdir(dirname(path), { recursive: true });
  } catch (error) {
    const cause = error instanceof Error ? error.message : String(error);
    throw new ServiceError(`listen unix:${path}: can't create its directory: ${cause}; choose another path`);
  }
}

/** Removes a socket file on which no process listens. A killed process leaves one behind. */
async function removeStaleSocket(path: string): Promise<void> {
  const stats = await lstat(path).catch(() => undefined);
  if (stats === undefined) return;
  if (!stats.isSocket())
    throw new ServiceError(`listen unix:${path}: the file there is not a socket; choose another path`);
  const alive = await new Promise<boolean>((resolve) => {
    const probe = connect(path);
    probe.once("connect", () => {
      probe.destroy();
      resolve(true);
    });
    probe.once("error", () => resolve(false));
  });
  if (alive)
    throw new ServiceError(`listen unix:${path}: another process listens here; stop it or choose another path`);
  await unlink(path);
}

/** `endpoints`: those that the server has bound itself. A {@link SecurePort} ends its own connections. */
async function shutDown(server: Server | undefined, endpoints: readonly string[]): Promise<void> {
  if (server === undefined) return;
  // Without channelz, `forceShutdown` of grpc-js knows no connection and ends none. `drain` ends them.
  for (const endpoint of endpoints) server.drain(endpoint, shutdownGraceMs);
  const { promise, resolve } = Promise.withResolvers<void>();
  const timer = setTimeout(() => {
    server.forceShutdown();
    resolve();
  }, shutdownGraceMs);
  server.tryShutdown(() => resolve());
  await promise;
  clearTimeout(timer);
}

function onceOnly(action: () => Promise<void>): () => Promise<void> {
  let running: Promise<void> | undefined;
  return () => {
    running ??= action();
    return running;
  };
}
