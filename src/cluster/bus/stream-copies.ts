/** The copies of streams in a cluster of NATS servers, and the servers that keep them. */
import { createHash } from "node:crypto";
import { type Msg, type NatsConnection, StoreCompression, type StreamUpdateConfig } from "nats";
import { z } from "zod";
import { flowStreamName } from "../../core/flow/events.ts";
import { BusError } from "./bus.ts";
import { translated } from "./nats-fault.ts";
import { compressesStreams } from "./nats-version.ts";

const requestTimeoutMs = 5_000;
const managedPrefix = "baton-store-";
/** The number of copies in a cluster of control hosts, and the number of hosts from which there is one. */
export const clusterCopies = 3;
/** Other programs may use the same servers. */
export const ownStream: RegExp = /^(?:BATON_|KV_baton(?:_|$))/;

/** The name of a cluster that baton's control hosts form. */
export function managedClusterName(generation: number): string {
  return managedPrefix + generation;
}

/** In a cluster of control hosts every stream has three copies, whatever a service's configuration says. Throws BusError. */
export async function replicasAt(connection: NatsConnection, configured: number): Promise<number> {
  // A reconnecting client knows no cluster. This call waits for the server.
  if (connection.info === undefined)
    await translated("reach JetStream", connection.jetstreamManager({ timeout: requestTimeoutMs }));
  return connection.info?.cluster?.startsWith(managedPrefix) ? clusterCopies : configured;
}

/**
 * The settings of a stream with this many copies. A stream with several copies is never compressed.
 *
 * After a crash, nats-server 2.15 with `sync_interval: always` truncates such a stream and replays its log. Its `Truncate` also
 * compresses the last block, and the server then appends uncompressed messages to that block. The copy is unreadable from then on.
 */
export function copySettings({ info }: NatsConnection, replicas: number): Partial<StreamUpdateConfig> {
  const forbidsCompression = replicas > 1 && compressesStreams(info?.version ?? "");
  return { num_replicas: replicas, ...(forbidsCompression && { compression: StoreCompression.None }) };
}

/** The fewest copies that one of baton's streams should have. `replicas`: the setting `store.replicas`. */
export function copiesMin({ info }: NatsConnection, stream: string, replicas: number): number {
  if (info?.cluster === undefined) return 1;
  if (info.cluster.startsWith(managedPrefix)) return clusterCopies;
  // On the operator's own servers, the trackers' setting decides about the stream of flow events.
  return stream === flowStreamName ? 1 : replicas;
}

/**
 * Never lowers the number, because coordinators' configurations differ while an operator changes them. Leaves a server that
 * stands alone as it is. Returns whether it has raised the number. Throws BusError.
 */
export async function raiseReplicas(connection: NatsConnection, stream: string, replicas: number): Promise<boolean> {
  if (replicas === 1 || connection.info?.cluster === undefined) return false;
  const raise = async (): Promise<boolean> => {
    const { streams } = await connection.jetstreamManager({ timeout: requestTimeoutMs, checkAPI: false });
    if ((await streams.info(stream)).config.num_replicas >= replicas) return false;
    await streams.update(stream, copySettings(connection, replicas));
    return true;
  };
  return await translated(`give the stream ${stream} ${replicas} copies`, raise());
}

/** The streams that have fewer current copies than they should. Throws BusError. */
export async function streamsLackingCopies(connection: NatsConnection): Promise<readonly string[]> {
  const find = async (): Promise<string[]> => {
    const { streams } = await connection.jetstreamManager({ timeout: requestTimeoutMs, checkAPI: false });
    const lacking: string[] = [];
    for await (const name of streams.names()) {
      const { config, cluster } = await streams.info(name);
      const followers = (cluster?.replicas ?? []).filter(({ current, offline }) => current && !offline);
      if (1 + followers.length < config.num_replicas) lacking.push(name);
    }
    return lacking;
  };
  return await translated("count the copies of the streams", find());
}

const healthSchema = z.object({ data: z.object({ error: z.string().optional() }).optional() });

/**
 * Whether this server still fetches the messages of a stream. The stream's leader may call that copy current already, but it
 * can't take over. `connection`: of the system account. Throws BusError.
 */
export async function isCatchingUp(connection: NatsConnection): Promise<boolean> {
  return /\bstream\b.* not current/.test(await healthErrorAt(connection));
}

/** Empty if the server is healthy. `connection`: of the system account. Throws BusError. */
export async function healthErrorAt(connection: NatsConnection, timeoutMs: number = requestTimeoutMs): Promise<string> {
  const answer = await translated("ask a NATS server for its health", askServer(connection, "HEALTHZ", {}, timeoutMs));
  return healthSchema.parse(answer.json()).data?.error ?? "";
}

const groupSchema = z.object({ leader: z.string(), leader_since: z.string(), desired: z.object({}) }).partial();
const streamSchema = z.object({ name: z.string(), cluster: groupSchema.optional() });
const accountSchema = z.object({ stream_detail: z.array(streamSchema).default([]) });
const streamsSchema = z.object({ data: z.object({ account_details: z.array(accountSchema).default([]) }) });

/**
 * A stream whose copies change, and that this server was elected to lead but has not begun to. Normally that lasts milliseconds.
 *
 * It lasts until the server restarts if the server has restored the stream with several copies, then kept the only one, and is
 * now to add others. The stream takes no message meanwhile, and the server calls itself healthy. The cause is in nats-server's
 * `monitorStream`: after a restore it never clears the flag `inMonitor`, so no later monitor of that stream starts.
 *
 * `connection`: of the system account. Throws BusError.
 */
export async function stalledStreamAt(connection: NatsConnection, timeoutMs: number): Promise<string | undefined> {
  const asked = askServer(connection, "JSZ", { accounts: true, streams: true }, timeoutMs);
  const { data } = streamsSchema.parse((await translated("ask a NATS server for its streams", asked)).json());
  const isStalled = ({ leader, leader_since, desired }: z.infer<typeof groupSchema> = {}): boolean =>
    desired !== undefined &&
    leader !== undefined &&
    leader === connection.info?.server_name &&
    leader_since === undefined;
  return data.account_details.flatMap((account) => account.stream_detail).find(({ cluster }) => isStalled(cluster))
    ?.name;
}

function askServer(connection: NatsConnection, page: string, options: object, timeoutMs: number): Promise<Msg> {
  const subject = `$SYS.REQ.SERVER.${connection.info?.server_id}.${page}`;
  return connection.request(subject, JSON.stringify(options), { timeout: timeoutMs });
}

const serverNotMember = 10044;
const removalSchema = z.object({ error: z.object({ err_code: z.number(), description: z.string() }).optional() });

/** Takes the server's vote away, and gives its copies to others. `connection`: of the system account. Throws BusError. */
export async function removeServer(connection: NatsConnection, server: string): Promise<void> {
  const what = `remove the NATS server ${server}`;
  // Servers that have restarted know an absent one only by its id.
  for (const request of [{ peer: server }, { peer: server, peer_id: peerIdOf(server) }]) {
    const answer = connection.request("$JS.API.SERVER.REMOVE", JSON.stringify(request), { timeout: requestTimeoutMs });
    const { error } = removalSchema.parse((await translated(what, answer)).json());
    if (error === undefined) return;
    if (error.err_code !== serverNotMember) throw new BusError(`could not ${what}: ${error.description}`);
  }
}

const peerIdDigits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const peerIdLength = 8;

function peerIdOf(server: string): string {
  const hash = createHash("sha256").update(server).digest().subarray(0, peerIdLength);
  return [...hash].map((byte) => peerIdDigits.charAt(byte % peerIdDigits.length)).join("");
}
