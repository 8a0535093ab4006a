/** `baton backup`: saves the store and the files of a coordinator's host while the cluster runs. */
import { existsSync } from "node:fs";
import { mkdtemp, readdir, realpath, rename, rm, stat } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import type { NatsConnection } from "nats";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { saveStream, streamNames } from "../../../src/cluster/bus/stream-snapshot.ts";
import { connectionStreamName } from "../../../src/core/api/connection-events.ts";
import { version } from "../../../src/runtime/version.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { HostFiles } from "../setup/host-files.ts";
import { isReplaceable, type Snapshot, writeArchive } from "./archive.ts";
import { withNats } from "./connect.ts";
import { flush } from "./disk.ts";
import { coordinatorOf, readHost, withConnectionEvents } from "./saved-host.ts";

export interface SaveOptions {
  readonly files: HostFiles;
  readonly file: string;
  readonly nowMs: number;
  readonly signal: AbortSignal;
}

export interface Saved {
  readonly file: string;
  readonly bytes: number;
  readonly hasAuthority: boolean;
  readonly streams: readonly { readonly name: string; readonly messages: number }[];
}

/** The store comes first, so that the history has every step that the store has. Agents publish their flows again. */
const savedStreams = ["KV_baton", "KV_baton_access", "BATON_REMAPS", "BATON_AUDIT", "BATON_CLUSTER"] as const;
/** Followed by the id of the process that works there. */
const workPrefix = ".baton-backup-";

/** The path has its earlier content until the whole backup is on the disk. */
export async function saveBackup({ files, file: given, nowMs, signal }: SaveOptions): Promise<Saved> {
  const config = coordinatorOf(await readHost(files));
  const file = await realpath(given).catch(() => resolve(given));
  if (given === "-" || !(await isReplaceable(file)))
    throw new CommandFailed(
      exitCodes.wrongUsage,
      given === "-" ? "a backup can't go to standard output" : `${file} exists, and is not a backup`,
      "name a new file, as in  baton backup /var/backups/baton.backup",
    );
  await using work = await workDirectory(dirname(file));
  const identity = config.identity === undefined ? undefined : Identity.read(config.identity);
  const { snapshots, natsVersion, hasEvents } = await withNats(
    { servers: config.nats.servers, identity, next: "check that nats-server runs, and run the command again" },
    signal,
    async (connection) => ({
      snapshots: await saveStreams(connection, work.path, signal),
      hasEvents: (await streamNames(connection, signal)).includes(connectionStreamName),
      natsVersion: connection.info?.version ?? "",
    }),
  );
  // Read again, so that the file of the access records is not older than their bucket.
  const found = await readHost(files);
  const host = hasEvents && config.connectionEvents === undefined ? withConnectionEvents(found) : found;
  const fresh = join(work.path, "backup");
  await writeArchive(fresh, { version, natsVersion, createdAtMs: nowMs, host, snapshots }, signal);
  await rename(fresh, file);
  await flush(dirname(file));
  const streams = snapshots.map(({ saved }) => ({ name: saved.config.name, messages: saved.state.messages }));
  return { file, bytes: (await stat(file)).size, hasAuthority: host.authority !== undefined, streams };
}

async function saveStreams(connection: NatsConnection, directory: string, signal: AbortSignal): Promise<Snapshot[]> {
  const existing = await streamNames(connection, signal);
  if (!existing.includes(savedStreams[0]))
    throw new CommandFailed(
      exitCodes.refused,
      "NATS has no store of baton, so there is nothing to save",
      "start the coordinator, and run the command again",
    );
  const snapshots: Snapshot[] = [];
  for (const name of savedStreams.filter((wanted) => existing.includes(wanted))) {
    const file = join(directory, name);
    snapshots.push({ saved: await saveStream(connection, name, file, signal), file });
  }
  return snapshots;
}

/** A private directory on the file system of the backup. Removes those of commands that were killed. */
async function workDirectory(parent: string): Promise<AsyncDisposable & { readonly path: string }> {
  const remove = (directory: string): Promise<void> => rm(directory, { recursive: true, force: true });
  try {
    for (const name of await readdir(parent)) {
      const pid = name.startsWith(workPrefix) ? /^\d+(?=-)/.exec(name.slice(workPrefix.length))?.[0] : undefined;
      if (pid !== undefined && !existsSync(`/proc/${pid}`)) await remove(join(parent, name));
    }
    const path = await mkdtemp(join(parent, `${workPrefix}${process.pid}-`));
    return { path, [Symbol.asyncDispose]: () => remove(path) };
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    const next = code === "ENOENT" ? "create the directory" : "run this command as root, or name another directory";
    throw new CommandFailed(exitCodes.failed, `can't write to ${parent} (${code})`, next);
  }
}
