/** `baton restore`: makes an empty host the control host of the cluster in a backup. */

import { randomUUID } from "node:crypto";
import { readdirSync, renameSync, rmSync } from "node:fs";
import { hostname } from "node:os";
import { Identity, writeSecretFile } from "../../../src/cluster/authority/identity.ts";
import { nodeRoles } from "../../../src/cluster/authority/role.ts";
import { natsProgram, natsUpgradeAdvice } from "../../../src/cluster/bus/nats-program.ts";
import type { AuthorityKeys } from "../../../src/coordinator/authority/cluster-authority.ts";
import type { CoordinatorConfig } from "../../../src/coordinator/config.ts";
import type { Restore } from "../../../src/coordinator/store/stored.ts";
import { ports } from "../../../src/core/api/ports.ts";
import { replaceDurableFile } from "../../../src/runtime/durable-file.ts";
import { formatEndpoint, parseEndpoint } from "../../../src/runtime/endpoint.ts";
import type { HostFacts } from "../config/host-facts.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import {
  authorityFileOf,
  configFile,
  type HostFiles,
  prepareFiles,
  type Started,
  startServices,
} from "../setup/host-files.ts";
import { publicDeviceOf } from "../setup/init.ts";
import { lastingFacts } from "../setup/lasting-facts.ts";
import { natsCommand } from "../setup/nats-server.ts";
import { expectClusterOfBackup } from "../setup/one-cluster.ts";
import { type Archive, readArchive, type SavedHost } from "./archive.ts";
import { hostAnswers } from "./connect.ts";
import { type Credentials, renewCredentials } from "./credentials.ts";
import { flush, flushTree } from "./disk.ts";
import { hostNames, identitiesOf, type LostHosts, lostHosts } from "./lost-hosts.ts";
import { accountOf, writeNatsFiles } from "./nats-files.ts";
import type { HostMove } from "./relocate.ts";
import { identityFile, type RestoredService, restoredServices } from "./restored-services.ts";
import { checkVersion, restoreElsewhere, restoreOwnStore } from "./restored-store.ts";
import { coordinatorOf } from "./saved-host.ts";
import { forwardingRoles, nameOf, reasonToLeave, type Succession } from "./saved-nodes.ts";
import { addressOf, checkHost, markerFile, ownNodes, refuseIfRunning, serviceMarkerFile } from "./target.ts";

export interface RestoreOptions {
  readonly files: HostFiles;
  readonly file: string;
  /** This host's address in the fabric. */
  readonly address: string | undefined;
  /** This host gets a NATS server, also if the saved one had none. */
  readonly hasNats: boolean;
  readonly nowMs: number;
  readonly signal: AbortSignal;
}

export interface Restored {
  readonly createdAtMs: number;
  readonly address: string;
  /** The argument for `baton reconnect`. Undefined: members know this host's address. */
  readonly reconnect: string | undefined;
  /** What the operator must know or do. */
  readonly notes: readonly string[];
  readonly started: Started;
}

interface Plan {
  readonly archive: Archive;
  /** With only the services that this host takes over. */
  readonly saved: SavedHost;
  readonly config: CoordinatorConfig;
  readonly lost: LostHosts;
  /** With this host's address in the fabric only. */
  readonly facts: HostFacts;
  readonly move: HostMove;
  readonly services: readonly RestoredService[];
  readonly mark: Restore;
  readonly notes: readonly string[];
}

const noGateway =
  "The saved host was a gateway too. This host has no interface towards the clients, so the gateway is not restored.";

export async function restoreBackup(options: RestoreOptions): Promise<Restored> {
  const { files, hasNats, signal } = options;
  const archive = await readArchive(options.file, signal);
  const { host, createdAtMs } = archive.manifest;
  const saved = { ...host, nats: host.nats ?? (hasNats ? { port: ports.nats } : undefined) };
  const [member] = identitiesOf(saved);
  if (member !== undefined) expectClusterOfBackup(files, member.cluster, ownNodes(files));
  const plan = await planOf(archive, saved, options);
  const { move, services, config, mark } = plan;
  const kept = checkHost(files, plan.saved, archive.id) === "empty" ? await write(plan, options) : [];
  const notes = [
    ...plan.notes,
    ...(kept.length > 0 ? [`NATS still has ${kept.join(", ")}. These streams stay as they are.`] : []),
  ];
  const commands = services.map(({ role }) => [role, `baton ${role} --config ${configFile(files, role)}`] as const);
  const nats = saved.nats && { nats: natsCommand(files) };
  const started = startServices(files, { ...nats, ...Object.fromEntries(commands) });
  rmSync(markerFile(files));
  for (const role of nodeRoles) rmSync(serviceMarkerFile(files, role), { force: true });
  const reconnect = mark.needsReconnect ? placeOf(config, move.to) : undefined;
  return { createdAtMs, address: move.to, reconnect, notes, started };
}

async function planOf(archive: Archive, saved: SavedHost, { files, address, signal }: RestoreOptions): Promise<Plan> {
  const config = coordinatorOf(saved);
  const lost = lostHosts(saved, config);
  const facts = lastingFacts(files, [saved.address], address ?? saved.address);
  const own = addressOf(facts, config.fabric, lost.addresses, address);
  const move = { from: lost.addresses, to: own.address };
  const devices = { devices: readdirSync("/sys/class/net"), publicDevice: publicDeviceOf(facts, own.device) };
  const nodes = saved.services.filter(({ role }) => forwardingRoles.includes(role));
  const isReplaced = facts.addresses.some((one) => one.address === saved.address);
  const answers = !isReplaced && nodes.length > 0 && (await hostAnswers(saved.address, portOf(config), signal));
  const succession: Succession = {
    own: ownNodes(files),
    savedHost: isReplaced ? "replaced" : answers ? "answers" : "silent",
  };
  const wanted = saved.services.filter((service) => reasonToLeave(service, succession) === undefined);
  const services = restoredServices(
    { ...saved, services: wanted },
    { files, move, fabricDevice: own.device, ...devices },
  );
  const needsReconnect = !move.from.includes(move.to) || saved.nats !== archive.manifest.host.nats;
  return {
    ...{ archive, config, lost, move, services },
    saved: { ...saved, services: wanted.filter(({ role }) => services.some((service) => service.role === role)) },
    facts: { ...facts, addresses: [own] },
    mark: { id: randomUUID(), needsReconnect, lost: [...lost.addresses, ...nodes.map(nameOf)] },
    notes: [
      ...nodes.flatMap((service) => reasonToLeave(service, succession) ?? []),
      ...(wanted.length > services.length ? [noGateway] : []),
      ...(needsReconnect && succession.own.length > 0 ? ["Run `baton reconnect` on this host too."] : []),
    ],
  };
}

/** Returns the streams that NATS on other hosts still has. */
async function write(plan: Plan, { files, nowMs, signal }: RestoreOptions): Promise<readonly string[]> {
  const { archive, saved, config, lost, facts, move } = plan;
  const program = saved.nats && usableProgram(archive);
  const identities = identitiesOf(saved);
  await refuseIfRunning(lost.coordinators, identities[0], signal);
  const places = [move.to, hostname(), ...hostNames(config)];
  const keys = saved.authority && (JSON.parse(saved.authority.keys) as AuthorityKeys);
  const earlier = keys && { keys, records: lost.records, identities, replaced: lost.services };
  const credentials = earlier && (await renewCredentials(earlier, { move, places, nowMs }));
  prepareFiles(files);
  writeSecretFile(markerFile(files), "");
  for (const { role } of plan.services) writeSecretFile(serviceMarkerFile(files, role), "");
  await flush(files.state);
  const store = { archive, mark: plan.mark, state: files.state, signal };
  let kept: readonly string[] = [];
  if (saved.nats !== undefined && program !== undefined) {
    await restoreOwnStore(store, { program, account: accountOf(credentials, nowMs) });
    await writeNatsFiles({ files, saved: saved.nats, facts, places, credentials, nowMs });
  } else {
    const content = credentials?.identities.get("coordinator");
    const next = "the saved host used NATS on another host: start that, or add --nats to run it on this host";
    const access = { servers: config.nats.servers, identity: content && new Identity(content), next };
    kept = await restoreElsewhere(store, access, config.store.replicas);
  }
  writeSecretFile(markerFile(files), archive.id);
  await writeServices(files, plan.services, credentials);
  return kept;
}

/** The address, with the coordinator's port if that is not the usual one. */
function placeOf(config: CoordinatorConfig, address: string): string {
  return portOf(config) === ports.coordinator ? address : formatEndpoint(address, portOf(config));
}

function portOf({ advertise = "", listen }: CoordinatorConfig): number {
  const endpoint = [advertise, ...listen].map(parseEndpoint).find((parsed) => parsed?.kind === "tcp");
  return endpoint?.kind === "tcp" ? endpoint.port : ports.coordinator;
}

/** Returns the path of this host's nats-server. */
function usableProgram(archive: Archive): string {
  const program = natsProgram();
  if (program === undefined)
    throw new CommandFailed(exitCodes.failed, "this host has no nats-server", natsUpgradeAdvice);
  checkVersion(archive, program.path, program.version);
  return program.path;
}

/** The coordinator's configuration comes last, when everything else is on the disk. */
async function writeServices(
  files: HostFiles,
  services: readonly RestoredService[],
  credentials: Credentials | undefined,
): Promise<void> {
  const last = configFile(files, "coordinator");
  for (const { role, configuration } of services) {
    const identity = credentials?.identities.get(role);
    if (identity !== undefined)
      writeSecretFile(identityFile(files, role), `${JSON.stringify(identity, undefined, 2)}\n`);
    replaceDurableFile(role === "coordinator" ? `${last}.new` : configFile(files, role), configuration);
  }
  if (credentials !== undefined) {
    writeSecretFile(`${authorityFileOf(files)}.records`, `${JSON.stringify(credentials.records.entries())}\n`);
    writeSecretFile(authorityFileOf(files), `${JSON.stringify(credentials.keys)}\n`);
  }
  await flushTree(files.state);
  await flushTree(files.configuration);
  renameSync(`${last}.new`, last);
  await flush(files.configuration);
}
