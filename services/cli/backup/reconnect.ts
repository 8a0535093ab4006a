/** `baton reconnect`: points the members on this host at a control host that was restored with another address. */

import { existsSync } from "node:fs";
import type { Document } from "yaml";
import { z } from "zod";
import { byKind } from "../../../src/cluster/authority/endpoint-memory.ts";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { type NodeRole, nodeRoles } from "../../../src/cluster/authority/role.ts";
import { serverNames } from "../../../src/cluster/authority/server-names.ts";
import { greetingOf } from "../../../src/cluster/bus/nats-greeting.ts";
import { endpointsFile, knownEndpoints, pointEndpoints } from "../../../src/cluster/rpc/known-endpoints.ts";
import { ports } from "../../../src/core/api/ports.ts";
import { InvalidConfigFile, readConfigDocument, writeConfigDocument } from "../../../src/runtime/config-file.ts";
import { bareHost, formatEndpoint, natsAddress, parseEndpoint } from "../../../src/runtime/endpoint.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { configFile, type HostFiles, isConfigured, restartRunning } from "../setup/host-files.ts";
import { askCoordinator } from "./connect.ts";
import { type HostMove, movedEndpoint, moveEndpoints, moveServers } from "./relocate.ts";
import { localAddresses } from "./saved-host.ts";
import { forwardingRoles } from "./saved-nodes.ts";

export interface ReconnectOptions {
  readonly files: HostFiles;
  /** The restored host, with or without its coordinator's port. */
  readonly address: string;
  /** Where the person who runs the command would have an identity. */
  readonly personFile: string;
  readonly signal: AbortSignal;
}

export interface Reconnected {
  readonly endpoint: string;
  /** Roles and names. */
  readonly members: readonly string[];
  readonly restarted: readonly NodeRole[];
  readonly toRestart: readonly NodeRole[];
}

interface Member {
  readonly label: string;
  readonly identity: Identity | undefined;
  /** Undefined for a person. */
  readonly service?: { readonly role: NodeRole; readonly file: string; readonly document: Document };
  /** The servers that it has been given, or has learnt. */
  readonly coordinators: readonly string[];
  readonly nats: readonly string[];
}

const settingsSchema = z.looseObject({
  name: z.string(),
  identity: z.string().optional(),
  coordinators: z.array(z.string()).default([]),
  nats: z.looseObject({ servers: z.array(z.string()) }).default({ servers: [] }),
});

/** Changes nothing unless a coordinator of the members' own cluster answers there. */
export async function reconnect({ files, address, personFile, signal }: ReconnectOptions): Promise<Reconnected> {
  const given = parseEndpoint(address);
  const host = given?.kind === "tcp" ? given.host : bareHost(address);
  const endpoint = formatEndpoint(host, given?.kind === "tcp" ? given.port : ports.coordinator);
  if (serverNames([host]).length === 0 || parseEndpoint(endpoint) === undefined)
    throw new CommandFailed(exitCodes.wrongUsage, `${address}: expected the address of the restored host`);
  const services = nodeRoles.filter((role) => isConfigured(files, role)).map((role) => serviceOf(files, role));
  const members = [...services, ...(existsSync(personFile) ? [personOf(personFile)] : [])];
  if (members.length === 0)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      `this host is no member of a cluster: ${files.configuration} has no configuration, and ${personFile} is missing`,
      "use --directory if `baton join` had it",
    );
  for (const member of members) await checkCoordinator(member, endpoint, signal);
  // A service that has saved servers before reads that file again while it runs.
  const unaware = services.flatMap(({ identity, service }) =>
    identity?.file !== undefined && existsSync(endpointsFile(identity.file)) ? [] : (service?.role ?? []),
  );
  const move = await moveOf(members, host, signal);
  for (const member of members) point(member, move, endpoint);
  const restarted = restartRunning(files, unaware);
  const toRestart = unaware.filter((role) => !restarted.includes(role));
  return { endpoint, members: members.map(({ label }) => label), restarted, toRestart };
}

function serviceOf(files: HostFiles, role: NodeRole): Member {
  const file = configFile(files, role);
  const unreadable = (message: string): CommandFailed =>
    new CommandFailed(exitCodes.wrongUsage, message, `check it with  baton ${role} --print-config`);
  let document: Document;
  try {
    document = readConfigDocument(file);
  } catch (error) {
    throw error instanceof InvalidConfigFile ? unreadable(error.message) : error;
  }
  const { data } = settingsSchema.safeParse(document.toJS());
  if (data === undefined) throw unreadable(`${file} can't be read`);
  const identity = data.identity === undefined ? undefined : Identity.read(data.identity);
  const learnt = identity && knownEndpoints(identity);
  return {
    ...{ label: `${role} ${data.name}`, identity, service: { role, file, document } },
    coordinators: [...data.coordinators, ...(learnt?.all("coordinators") ?? [])],
    nats: [...data.nats.servers, ...(learnt?.all("nats") ?? [])],
  };
}

function personOf(file: string): Member {
  const identity = Identity.read(file);
  const learnt = knownEndpoints(identity);
  const label = `user ${identity.subject.name}`;
  return { label, identity, coordinators: learnt.all("coordinators"), nats: learnt.all("nats") };
}

async function checkCoordinator({ label, identity }: Member, endpoint: string, signal: AbortSignal): Promise<void> {
  const health = await askCoordinator(endpoint, identity?.content, signal);
  if (!health.ok)
    throw new CommandFailed(
      exitCodes.unreachable,
      `no coordinator of the ${label} answers at ${endpoint}: ${health.message}`,
      "check the address, and that the restored host's services run",
    );
}

interface HostMoves {
  /** Replaces only the addresses of other hosts. This host's services still listen at its own addresses. */
  readonly remote: HostMove;
  /** Also replaces the coordinator that ran on this host. */
  readonly all: HostMove;
}

/** The restored host replaces all coordinators, and all NATS servers if it has one. */
async function moveOf(members: readonly Member[], to: string, signal: AbortSignal): Promise<HostMoves> {
  const servers = members.flatMap(({ nats }) => nats);
  const natsPorts = new Set([ports.nats, ...servers.map((server) => natsAddress(server).port)]);
  const greetings = await Promise.all([...natsPorts].map((port) => greetingOf(formatEndpoint(to, port), signal)));
  const natsHosts = serverNames(servers);
  const coordinators = serverNames(members.flatMap((member) => member.coordinators));
  const gone = [...coordinators, ...natsHosts].filter((place) => greetings.some(Boolean) || !natsHosts.includes(place));
  const local: readonly string[] = localAddresses();
  return {
    remote: { from: gone.filter((place) => !local.includes(place)), to },
    all: { from: gone.filter((place) => !local.includes(place) || coordinators.includes(place)), to },
  };
}

function point({ identity, service }: Member, { remote, all }: HostMoves, endpoint: string): void {
  const move = service === undefined || forwardingRoles.includes(service.role) ? all : remote;
  if (service !== undefined) {
    moveServers(service.document, move);
    moveEndpoints(service.document, remote);
    writeConfigDocument(service.file, service.document);
  }
  if (identity?.file === undefined) return;
  const known = knownEndpoints(identity);
  const moved = byKind((kind) => known.all(kind).map((place) => movedEndpoint(place, move)));
  pointEndpoints(identity.file, { ...moved, coordinators: [endpoint, ...moved.coordinators] });
}
