/** How the command line and the libraries find a cluster: its coordinators, its NATS servers, and the caller's identity. */
import { accessSync, constants, existsSync } from "node:fs";
import { join } from "node:path";
import { coordinatorSocket, hostFiles, systemFiles } from "./host-paths.ts";

export type ServerList = string | readonly string[];

/** Tells the two forms of the libraries' first argument apart. */
export function isServerList(value: unknown): value is ServerList {
  return typeof value === "string" || Array.isArray(value);
}

/** The coordinators that the caller or the environment names. A text has commas between them. */
export function namedEndpoints(env: NodeJS.ProcessEnv, named: ServerList = env["BATON_ENDPOINT"] ?? ""): string[] {
  const list = typeof named === "string" ? named.split(",") : named;
  return list.map((part) => part.trim()).filter((part) => part !== "");
}

/** Endpoints of a caller that names none. `own`: the coordinators in the user's identity. */
export function defaultEndpoints(own: readonly string[]): readonly string[] {
  const socket = coordinatorSocket(systemFiles);
  try {
    accessSync(socket, constants.W_OK);
    return [`unix:${socket}`];
  } catch {
    return own;
  }
}

/** The named coordinators, or else the default ones. */
export function findEndpoints(env: NodeJS.ProcessEnv, own: readonly string[], named?: ServerList): readonly string[] {
  const endpoints = namedEndpoints(env, named);
  return endpoints.length > 0 ? endpoints : defaultEndpoints(own);
}

export function personIdentityFile(env: NodeJS.ProcessEnv): string {
  return env["BATON_IDENTITY"] ?? join(env["HOME"] ?? "/", ".config/baton/identity.json");
}

/** Undefined if the user has none. A file that BATON_IDENTITY names counts even if it is missing, so that reading it fails. */
export function findIdentityFile(env: NodeJS.ProcessEnv): string | undefined {
  const file = personIdentityFile(env);
  return env["BATON_IDENTITY"] !== undefined || existsSync(file) ? file : undefined;
}

export interface NatsRoute {
  /** Empty: those that the identity knows. */
  readonly servers: ServerList;
  readonly identity: string | undefined;
}

interface NatsCaller {
  /** The coordinators that the caller uses. */
  readonly endpoints: readonly string[];
  /** The file with the caller's identity. */
  readonly person: string | undefined;
  readonly servers?: string | undefined;
}

/**
 * Undefined if no server is known. Root on a control host needs no identity of its own, and reads NATS as the host's
 * coordinator does. If it names one, as a log collector does, it gets that user's rights and positions.
 */
export async function findNats(env: NodeJS.ProcessEnv, caller: NatsCaller): Promise<NatsRoute | undefined> {
  const { endpoints, person } = caller;
  const named = caller.servers || env["BATON_NATS_SERVERS"] || undefined;
  const own = await ownCoordinator(env["BATON_DIRECTORY"], endpoints);
  const isRemote = endpoints.some((endpoint) => !endpoint.startsWith("unix:"));
  const replacesHostIdentity = own?.identity !== undefined && env["BATON_IDENTITY"] !== undefined;
  const identity = isRemote || replacesHostIdentity ? (person ?? own?.identity) : (own?.identity ?? (named && person));
  const servers = named ?? own?.servers;
  return identity === undefined && servers === undefined ? undefined : { servers: servers ?? [], identity };
}

/** Undefined unless one of the endpoints is this host's coordinator. The parser of its configuration is slow to load. */
async function ownCoordinator(directory: string | undefined, endpoints: readonly string[]) {
  const files = hostFiles(directory);
  if (!endpoints.includes(`unix:${coordinatorSocket(files)}`)) return undefined;
  const { coordinator } = (await import("./host-settings.ts")).hostSettings(directory);
  const ofHost = join(files.state, "identity", "coordinator.json");
  return {
    identity: existsSync(ofHost) ? ofHost : coordinator?.identity || undefined,
    servers: coordinator?.nats?.servers,
  };
}
