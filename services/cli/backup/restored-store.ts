/** Puts the streams of a backup into NATS. */
import { mkdir, mkdtemp, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import type { NatsConnection } from "nats";
import { NatsKvBucket } from "../../../src/cluster/bus/nats-kv.ts";
import { natsUpgradeAdvice } from "../../../src/cluster/bus/nats-program.ts";
import { isAtLeast } from "../../../src/cluster/bus/nats-version.ts";
import { restoreStream, streamNames } from "../../../src/cluster/bus/stream-snapshot.ts";
import { accessBucketName } from "../../../src/coordinator/authority/access-store.ts";
import type { Restore } from "../../../src/coordinator/store/stored.ts";
import { markRestored } from "../../../src/coordinator/store/stored-restores.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { type Archive, type Snapshot, unpack } from "./archive.ts";
import { type NatsAccess, withNats } from "./connect.ts";
import { flushTree } from "./disk.ts";
import { planKind } from "./lost-hosts.ts";
import { type OfflineStore, writeStore } from "./offline-store.ts";

export interface StoreRestore {
  readonly archive: Archive;
  /** The record of this restore. A leader that finds it waits for the agents and gateways to connect before it gives orders. */
  readonly mark: Restore;
  /** The host's directory for state. */
  readonly state: string;
  readonly signal: AbortSignal;
}

const answerTimeoutMs = 10_000;

/** An older release accepts the snapshots of a newer one, and then finds no keys in them. */
export function checkVersion({ manifest: { natsVersion } }: Archive, server: string, version: string): void {
  const release = /^\d+\.\d+/.exec(natsVersion)?.[0];
  if (release === undefined || isAtLeast(version, `${release}.0`)) return;
  throw new CommandFailed(
    exitCodes.failed,
    `the backup needs nats-server ${release} or newer, and ${server} has the version ${version}`,
    natsUpgradeAdvice,
  );
}

/** Creates the store of this host's NATS server. */
export async function restoreOwnStore(restore: StoreRestore, server: Omit<OfflineStore, "directory">): Promise<void> {
  const { state, signal } = restore;
  await unpacked(restore, async (snapshots, directory) => {
    const store = await writeStore({ ...server, directory }, signal, async (connection) => {
      await restoreMissing(connection, snapshots, 1, restore);
      if (snapshots.some(({ saved }) => saved.config.name === `KV_${accessBucketName}`)) await dropPlans(connection);
    });
    await flushTree(store);
    await rm(join(state, "nats"), { recursive: true, force: true });
    await rename(store, join(state, "nats"));
  });
}

/** For NATS servers on other hosts. Streams that they still have are newer than the backup, and stay. Returns their names. */
export function restoreElsewhere(restore: StoreRestore, access: NatsAccess, replicas: number): Promise<string[]> {
  const { signal } = restore;
  return unpacked(restore, (snapshots) =>
    withNats(access, signal, (connection) => {
      checkVersion(restore.archive, "its NATS server", connection.info?.version ?? "");
      return restoreMissing(connection, snapshots, replicas, restore);
    }),
  );
}

async function unpacked<T>(
  { archive, state, signal }: StoreRestore,
  body: (snapshots: readonly Snapshot[], directory: string) => Promise<T>,
): Promise<T> {
  const work = join(state, "restoring");
  const remove = (): Promise<void> => rm(work, { recursive: true, force: true, maxRetries: 3 });
  await remove();
  await mkdir(work, { mode: 0o700 });
  try {
    // The server of an interrupted attempt may still write to its directory.
    const directory = await mkdtemp(join(work, "attempt-"));
    return await body(await unpack(archive, directory, signal), directory);
  } finally {
    await remove();
  }
}

/** Returns the names of the streams that exist already. */
async function restoreMissing(
  connection: NatsConnection,
  snapshots: readonly Snapshot[],
  replicas: number,
  { mark, signal }: StoreRestore,
): Promise<string[]> {
  const existing = await streamNames(connection, signal);
  for (const snapshot of snapshots)
    if (!existing.includes(snapshot.saved.config.name))
      await restoreStream(connection, { ...snapshot, replicas }, signal);
  await markRestored(await NatsKvBucket.bind(connection, undefined, answerTimeoutMs), mark, signal);
  return snapshots.map(({ saved }) => saved.config.name).filter((name) => existing.includes(name));
}

/** A purge leaves no marker, so the keys can be created again. */
async function dropPlans(connection: NatsConnection): Promise<void> {
  const { streams } = await connection.jetstreamManager();
  await streams.purge(`KV_${accessBucketName}`, { filter: `$KV.${accessBucketName}.${planKind}.>` });
}
