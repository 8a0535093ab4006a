/** Asks NATS which servers answer, and where the copies of baton's streams are. What does not answer in time is left out. */
import { lookup } from "node:dns/promises";
import type { NatsConnection, StreamInfo } from "nats";
import { connectionStreamName } from "../../core/api/connection-events.ts";
import type { ControlStatus, EventHistory, NatsServerStatus, StreamCopies } from "../../core/api/status.ts";
import { abortable } from "../../runtime/abortable.ts";
import { parseEndpoint } from "../../runtime/endpoint.ts";
import type { NatsBus } from "./nats.ts";
import { greetingOf } from "./nats-greeting.ts";
import { keepsCopiesEqual } from "./nats-version.ts";
import { copiesMin, ownStream } from "./stream-copies.ts";
import { beganAtMs, completeSinceMs } from "./stream-reach.ts";

const requestTimeoutMs = 2_000;
/** A follower is a moment behind a busy stream, and NATS then calls it not current. */
const lagMax = 1_000;
const silenceMaxNs = 5e9;

/** `known`: endpoints of the servers that should run. Those that the connected server names are added. */
export async function surveyServers(
  bus: NatsBus,
  known: readonly string[],
  signal: AbortSignal,
): Promise<NatsServerStatus[]> {
  const named = bus.connected ? ((await bus.connection(signal)).info?.connect_urls ?? []) : [];
  const surveyed = await Promise.all(
    [...new Set([...known, ...named])].map((endpoint) => surveyServer(endpoint, signal)),
  );
  // A server names all of its addresses, and some may not lead to it from here.
  const servers = surveyed.filter(({ endpoint, name }) => name !== "" || known.includes(endpoint));
  return servers.filter(({ name }, index) => name === "" || servers.findIndex((one) => one.name === name) === index);
}

async function surveyServer(endpoint: string, signal: AbortSignal): Promise<NatsServerStatus> {
  const parsed = parseEndpoint(endpoint);
  const [greeting, found] = await Promise.all([
    greetingOf(endpoint, signal).catch(() => undefined),
    parsed?.kind === "tcp" ? abortable(lookup(parsed.host), signal).catch(() => undefined) : undefined,
  ]);
  return {
    endpoint,
    address: found?.address ?? "",
    name: greeting?.server_name ?? greeting?.server_id ?? "",
    version: greeting?.version ?? "",
    tooOldForCopies: greeting !== undefined && !keepsCopiesEqual(greeting.version),
  };
}

/** A new cluster has this long to start all its services. */
const newStoreMs = 120_000;

/** Empty if JetStream does not list its streams. `replicas`: the setting `store.replicas`. */
export async function surveyStreams(
  bus: NatsBus,
  replicas: number,
  signal: AbortSignal,
): Promise<Pick<ControlStatus, "streams" | "history" | "isNew">> {
  if (!bus.connected) return { streams: [] };
  try {
    const connection = await bus.connection(signal);
    const { streams } = await connection.jetstreamManager({ timeout: requestTimeoutMs, checkAPI: false });
    const names = (await abortable(streams.names().next(), signal)).filter((name) => ownStream.test(name));
    const infos = await abortable(Promise.all(names.toSorted().map((name) => streams.info(name))), signal);
    const events = infos.find(({ config }) => config.name === connectionStreamName);
    const isNew = infos.every((info) => Math.abs(Date.now() - beganAtMs(info)) < newStoreMs);
    return {
      streams: infos.map((info) => copiesOf(info, connection, replicas)),
      history: events && historyOf(events),
      ...(isNew && { isNew }),
    };
  } catch {
    return { streams: [] };
  }
}

function historyOf(info: StreamInfo): EventHistory {
  const sinceMs = completeSinceMs(info, Date.now()) ?? beganAtMs(info);
  return { sinceMs, bytes: info.state.bytes, bytesMax: Math.max(0, info.config.max_bytes) };
}

function copiesOf({ config, cluster }: StreamInfo, connection: NatsConnection, replicas: number): StreamCopies {
  const connected = connection.info?.server_name ?? "";
  const followers = cluster?.replicas ?? [];
  const keepUp = followers.filter(
    ({ current, offline, lag = 0, active }) =>
      !offline && active < silenceMaxNs && (current || (active > 0 && lag < lagMax)),
  );
  const leader = cluster?.leader ?? (config.num_replicas === 1 ? connected : "");
  return {
    name: config.name,
    wanted: Math.max(config.num_replicas, copiesMin(connection, config.name, replicas)),
    current: [...(leader === "" ? [] : [leader]), ...keepUp.map(({ name }) => name)],
    behind: followers.filter((one) => !keepUp.includes(one)).map(({ name }) => name),
  };
}
