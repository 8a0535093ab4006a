/** Explains errors of NATS and JetStream to operators. */

import { NatsError } from "nats";
import { withoutLogin } from "../../runtime/endpoint.ts";
import { BusError } from "./bus.ts";

/** Error codes of JetStream's API. */
export const apiCodes = {
  streamNotFound: 10059,
  consumerNotFound: 10014,
  messageNotFound: 10037,
  /** The server has reached the limit of its storage. */
  insufficientResources: 10023,
  subjectsOverlap: 10065,
  wrongLastSequence: 10071,
} as const;

/** No server answers requests to JetStream. */
const noResponders = "503";

const jetStreamOff =
  "JetStream does not answer at this NATS server: enable it in the server's configuration and restart the server. " +
  "Debian's service nats-server has it only after you add it to /etc/nats-server.conf (docs/setup/by-hand.md)";
export const noStorage: string =
  "JetStream has too little storage left for the size limits of baton's streams: raise max_file_store in the configuration of " +
  "nats-server, free disk space, or lower connectionRetention.maxBytes, stream.maxBytes and store.streamBytesMax";
const noReplicas =
  "there are not enough NATS servers with JetStream for this number of replicas: start the others, or lower it in the configuration";

export const streamMissing = "trackers create the stream: is one running?";

const storageCodes: readonly number[] = [10002, apiCodes.insufficientResources, 10047];

/** Causes by JetStream's error code. */
const causes: Readonly<Record<number, string>> = {
  10076: jetStreamOff,
  10008: "the JetStream cluster has no leader: check that most of the NATS servers run",
  10039: "JetStream is not enabled for this NATS account: enable it in the configuration of nats-server",
  10026: "the stream has as many consumers as nats-server allows: raise max_consumers of the stream or of its account",
  10005: noReplicas,
  10074: noReplicas,
};

export function apiCode(error: unknown): number | undefined {
  return error instanceof NatsError ? error.jsError()?.err_code : undefined;
}

/**
 * Throws a {@link BusError} that names the cause, instead of an error of the NATS client. `unanswered`: the cause if no
 * server has answered the request.
 */
export async function translated<T>(what: string, work: Promise<T>, unanswered = jetStreamOff): Promise<T> {
  try {
    return await work;
  } catch (error) {
    if (!(error instanceof NatsError)) throw error;
    throw new BusError(`could not ${what}: ${causeOf(error, unanswered)}`, { cause: error });
  }
}

/** The subject of the request had no subscriber. */
export function isUnanswered(error: unknown): boolean {
  return error instanceof BusError && error.cause instanceof NatsError && error.cause.code === noResponders;
}

/** baton itself has found that NATS has too little room. */
export class StorageLacking extends BusError {}

export function lacksStorage(error: unknown): boolean {
  if (error instanceof StorageLacking) return true;
  return error instanceof BusError && error.cause instanceof NatsError && isStorageError(error.cause);
}

/** A cluster has one code for too few servers and for servers without room. Only NATS's text tells them apart. */
function isStorageError(error: NatsError): boolean {
  return storageCodes.includes(apiCode(error) ?? 0) || error.message.includes("insufficient storage");
}

/** Why the client could not connect. */
export function connectFault(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return (error instanceof NatsError ? error.chainedError?.message : undefined) ?? error.message;
}

function causeOf(error: NatsError, unanswered: string): string {
  const code = apiCode(error);
  if (isStorageError(error)) return `${noStorage} (${error.message})`;
  const known = code === undefined ? undefined : causes[code];
  if (known !== undefined) return `${known} (${error.message})`;
  if (code === apiCodes.streamNotFound) return `${error.message}; ${streamMissing}`;
  return error.code === noResponders ? unanswered : error.message;
}

/** Without the login in a URL. */
export function plainServers(servers: readonly string[]): string {
  return servers.map(withoutLogin).join(", ");
}
