/** The coordinator's part in the cluster's authority: its files and its records in NATS. */

import { basename, dirname, join } from "node:path";
import { z } from "zod";
import { Identity, readSecretFile, writeSecretFile } from "../../src/cluster/authority/identity.ts";
import type { NatsTls } from "../../src/cluster/authority/nats-configuration.ts";
import { ownIdentity } from "../../src/cluster/authority/own-identity.ts";
import { serversOutside, serversRefusing } from "../../src/cluster/bus/nats-admission.ts";
import { NatsKvBucket } from "../../src/cluster/bus/nats-kv.ts";
import { isInStoreAccount } from "../../src/cluster/bus/store-account.ts";
import type { ClusterSettings } from "../../src/cluster/rpc/server/authority-server.ts";
import type { ClockReadings } from "../../src/cluster/rpc/server/clock-readings.ts";
import { accessBucketName } from "../../src/coordinator/authority/access-store.ts";
import { type AuthorityKeys, ClusterAuthority } from "../../src/coordinator/authority/cluster-authority.ts";
import { keepNatsCertificate } from "../../src/coordinator/authority/nats-certificate.ts";
import { NatsUsersFile, readOrNothing } from "../../src/coordinator/authority/nats-users-file.ts";
import type { StoredNodes } from "../../src/coordinator/authority/reusable-tokens.ts";
import type { CoordinatorConfig } from "../../src/coordinator/config.ts";
import { type ControlPlan, natsEndpoints, storeHosts } from "../../src/coordinator/control-hosts/plan.ts";
import { formatPrefix } from "../../src/core/flow/address.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import { besideIdentity, type MirroredFolder } from "../../src/runtime/file-mirror.ts";
import type { Logger } from "../../src/runtime/log.ts";
import { ServiceError } from "../../src/runtime/service-error.ts";
import { filesWritten } from "../../src/runtime/small-files.ts";
import { type Control, type ControlParts, openControl } from "./control.ts";
import { hostResolver } from "./host-resolver.ts";

export type Audit = (action: string, entry: Readonly<Record<string, string>>) => void;

export interface OpenAuthority {
  readonly authority: ClusterAuthority;
  readonly control: Control;
}

const keysSchema = z.strictObject({
  cluster: z.string(),
  certificate: z.string(),
  key: z.string(),
  plainAccepted: z.boolean(),
});

/** Undefined if this coordinator issues no certificates. Throws a ServiceError if the authority's file can't be used. */
export async function openAuthority(
  parts: ControlParts,
  clocks: ClockReadings,
  storedNodes: StoredNodes,
): Promise<OpenAuthority | undefined> {
  const { config, bus, audit, log } = parts;
  const { authority: section } = config;
  if (section === undefined) return undefined;
  const identity = ownIdentity();
  if (identity === undefined)
    throw new ServiceError(
      "the setting `authority` requires `identity`, or anybody could add members: `baton init` writes both",
    );
  const keys = readKeys(section.file);
  const recordsFile = `${section.file}.records`;
  const natsUsers = section.natsUsersFile === undefined ? undefined : natsUsersOf(section, log);
  const authority: ClusterAuthority = new ClusterAuthority({
    keys,
    known: readRecords(recordsFile),
    onRecords: (records) => storeRecords(recordsFile, records),
    onNatsUsers: async (users, trust, plainAtFirst) => {
      // Revocations apply at once, also on a full disk, so that a revoked administrator can't add another one.
      identity.replace({ trust: { ...identity.trust, revoked: trust.revoked } });
      await natsUsers?.write(users, trust, plainAtFirst, control.keeper?.admission());
    },
    onKeys: keysKeeper(keys, config, natsUsers, log),
    natsOutside: (trusted) => serversOutside(trusted, settingsOf(parts, authority.plans.plan).nats, identity),
    resolver: hostResolver,
    reservedNames: section.names ?? [],
    natsChecksKeys: (signal) => bus.checksKeys(signal),
    natsRefusing: async (seed) => {
      const { plan } = authority.plans;
      if (plan === undefined)
        return natsUsers === undefined ? [] : await serversRefusing(seed, config.nats.servers, identity);
      return await serversRefusing(
        seed,
        storeHosts(plan).map(({ endpoints }) => endpoints.nats),
        identity,
      );
    },
    natsHasAccounts: () => isInStoreAccount(bus),
    openBucket: async (signal) =>
      await NatsKvBucket.open(await bus.connection(signal), config.store.replicas, accessBucketName),
    settings: () => settingsOf(parts, authority.plans.plan),
    isRemoved: () => identity.isRevoked || control.keeper?.hasLeft === true,
    hostIdentities: () => [identity, ...identitiesBeside(section.file)],
    notYetValid: () => clocks.notYetValid(),
    storedNodes,
    audit,
    clock: systemClock,
    log,
  });
  const control = openControl(parts, authority, identity);
  await authority.host.renewInvalid(identity);
  return { authority, control };
}

/** The files that a running coordinator keeps in its memory. */
export function coordinatorFolders({ identity, authority }: CoordinatorConfig): readonly MirroredFolder[] {
  const folders = [...besideIdentity(identity), ...besideIdentity(authority?.file)];
  if (authority !== undefined)
    folders.push({ directory: dirname(authority.file), covers: (name) => name.endsWith(".json") });
  if (authority?.natsUsersFile === undefined) return folders;
  const { natsUsersFile } = authority;
  const covers = (name: string): boolean => name === basename(natsUsersFile) || /\.(?:conf|pem|key)$/.test(name);
  return [...folders, { directory: dirname(natsUsersFile), covers }];
}

/** `baton init` and `baton join` put the identities of a host into one directory. */
function identitiesBeside(authorityFile: string): readonly Identity[] {
  return ["tracker", "agent", "gateway"].flatMap((role) => {
    try {
      return [Identity.read(join(dirname(authorityFile), `${role}.json`))];
    } catch {
      // The host lacks this service, or the service reports the fault of its file.
      return [];
    }
  });
}

function natsUsersOf(
  { natsUsersFile = "", natsPidFile }: NonNullable<CoordinatorConfig["authority"]>,
  log: Logger,
): NatsUsersFile {
  return new NatsUsersFile({
    file: natsUsersFile,
    pidFile: natsPidFile,
    tls: natsTlsBeside(natsUsersFile),
    clock: systemClock,
    log,
  });
}

function natsTlsBeside(natsUsersFile: string): NatsTls {
  const directory = dirname(natsUsersFile);
  return { certificateFile: join(directory, "nats.pem"), keyFile: join(directory, "nats.key") };
}

/** Stores a new authority, and keeps the certificate of this host's nats-server current. One call runs at a time. */
function keysKeeper(
  first: AuthorityKeys,
  { authority: section, nats }: CoordinatorConfig,
  natsUsers: NatsUsersFile | undefined,
  log: Logger,
): (keys: AuthorityKeys, trusted: string) => Promise<void> {
  const { file = "", natsUsersFile = "", names = [] } = section ?? {};
  const options = { tls: natsTlsBeside(natsUsersFile), places: [...nats.servers, ...names] };
  let stored = first.key;
  let running: Promise<void> | undefined;
  const keep = async (keys: AuthorityKeys, trusted: string): Promise<void> => {
    if (keys.key !== stored) writeSecretFile(file, `${JSON.stringify(keys)}\n`);
    stored = keys.key;
    await filesWritten(file);
    if (natsUsers === undefined || !(await keepNatsCertificate(options, keys, trusted, systemClock.nowMs()))) return;
    log.info("renewed the certificate of nats-server");
    natsUsers.noteOutdated();
  };
  return async (keys, trusted) => {
    while (running !== undefined) await running.catch(() => undefined);
    running = keep(keys, trusted).finally(() => {
      running = undefined;
    });
    await running;
  };
}

function readKeys(file: string): AuthorityKeys {
  const text = readSecretFile(file, "authority.file");
  const parsed = keysSchema.safeParse(safeJson(text));
  if (parsed.success) return parsed.data;
  throw new ServiceError(
    `authority.file ${file}: not written by \`baton init\` or \`baton join\`; run one of them again`,
  );
}

function storeRecords(file: string, records: Readonly<Record<string, string>>): Promise<void> {
  writeSecretFile(file, `${JSON.stringify(records)}\n`);
  return filesWritten(file);
}

function readRecords(file: string): Readonly<Record<string, string>> {
  const parsed = z.record(z.string(), z.string()).safeParse(safeJson(readOrNothing(file) ?? "{}"));
  return parsed.success ? parsed.data : {};
}

function safeJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** With a plan, the control hosts replace what the configuration names. */
function settingsOf({ config, membership, endpoint }: ControlParts, plan: ControlPlan | undefined): ClusterSettings {
  const alive = (role: "coordinator" | "tracker"): readonly string[] =>
    membership
      .members()
      .filter(({ roles, state }) => roles.includes(role) && !roles.includes("agent") && state === "alive")
      .flatMap(({ services }) => services["grpc"] ?? []);
  const hosts = plan?.hosts.map(({ endpoints }) => endpoints) ?? [];
  const trackers = [...new Set([...hosts.flatMap(({ tracker }) => tracker ?? []), ...alive("tracker")])];
  return {
    coordinators: [...new Set([endpoint, ...hosts.map(({ coordinator }) => coordinator), ...alive("coordinator")])],
    trackers: plan === undefined || trackers.length === 0 ? config.trackers : trackers,
    nats: plan === undefined ? config.nats.servers : natsEndpoints(plan),
    seeds: [
      ...new Set([membership.self.gossip, ...(plan ? hosts.flatMap(({ seeds }) => seeds) : config.gossip.seeds)]),
    ],
    fabric: config.fabric.map(formatPrefix),
    publicPrefixes: config.publicPrefixes.map(formatPrefix),
    shards: config.shards,
    hosting: config.hosting,
  };
}
