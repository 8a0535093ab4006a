/** The copies of streams in a cluster of NATS servers, and the servers that keep them. */
import { createHash } from "node:crypto";
import type { NatsConnection } from "nats";
import { z } from "zod";
import { BusError } from "./bus.ts";
import { translated } from "./nats-fault.ts";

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
 * Never lowers the number, because coordinators' configurations differ while an operator changes them. Leaves a server that
 * stands alone as it is. Throws BusError.
 */
export async function raiseReplicas(connection: NatsConnection, stream: string, replicas: number): Promise<void> {
  if (replicas === 1 || connection.info?.cluster === undefined) return;
  const raise = async (): Promise<void> => {
    const { streams } = await connection.jetstreamManager({ timeout: requestTimeoutMs, checkAPI: false });
    if ((await streams.info(stream)).config.num_replicas < replicas)
      await streams.update(stream, { num_replicas: replicas });
  };
  await translated(`give the stream ${stream} ${replicas} copies`, raise());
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
export async function healthErrorAt(connection: NatsConnection): Promise<string> {
  const subject = `$SYS.REQ.SERVER.${connection.info?.server_id}.HEALTHZ`;
  const answer = connection.request(subject, "{}", { timeout: requestTimeoutMs });
  const { data } = healthSchema.parse((await translated("ask a NATS server for its health", answer)).json());
  return data?.error ?? "";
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
