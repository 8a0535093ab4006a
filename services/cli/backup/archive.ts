/**
 * The file of a backup. Its first line has the format's number, and the length and SHA-256 of the manifest. The manifest is JSON:
 * the host's files, and the length and SHA-256 of each stream's snapshot. The snapshots follow in the manifest's order.
 */
import { createHash } from "node:crypto";
import { type FileHandle, open, stat } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { nodeRoles } from "../../../src/cluster/authority/role.ts";
import { type SavedStream, savedStreamSchema } from "../../../src/cluster/bus/stream-snapshot.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";

const hostSchema = z.object({
  name: z.string(),
  /** In the fabric. */
  address: z.string(),
  files: z.object({ configuration: z.string(), state: z.string(), run: z.string(), natsPid: z.string() }),
  /** Each with the texts of its files. */
  services: z.array(z.object({ role: z.enum(nodeRoles), configuration: z.string(), identity: z.string().optional() })),
  /** Absent in a cluster without certificates. `keys` is the text of the authority's file. */
  authority: z.object({ keys: z.string(), records: z.record(z.string(), z.string()) }).optional(),
  /** Absent if NATS runs only on other hosts. */
  nats: z
    .object({ port: z.int(), configuration: z.string().optional(), certificate: z.string().optional() })
    .optional(),
});

const streamSchema = savedStreamSchema.extend({ bytes: z.int().min(0), sha256: z.string() });

const manifestSchema = z.object({
  /** Of baton, and of the nats-server that has made the snapshots. */
  version: z.string(),
  natsVersion: z.string(),
  createdAtMs: z.int().min(0),
  host: hostSchema,
  streams: z.array(streamSchema),
});

export type SavedHost = z.infer<typeof hostSchema>;
export type Manifest = z.infer<typeof manifestSchema>;

export interface Snapshot {
  readonly saved: SavedStream;
  readonly file: string;
}

export interface Backup extends Omit<Manifest, "streams"> {
  readonly snapshots: readonly Snapshot[];
}

export interface Archive {
  /** The manifest's checksum. */
  readonly id: string;
  readonly manifest: Manifest;
  readonly file: string;
  /** Offset of the first snapshot. */
  readonly start: number;
}

const magic = "baton-backup ";
const format = 1;
const firstLineForm = /^baton-backup (\d{1,6}) (?:(\d{1,15}) ([0-9a-f]{64})\n)?/;
const firstLineBytesMax = 128;
/** Most of a manifest is access records, of about 300 bytes for each certificate. */
const manifestBytesMax = 128 * 1_048_576;
const chunkBytes = 262_144;
const secretMode = 0o600;

/** The file must not exist. It is on the disk when this resolves. */
export async function writeArchive(file: string, { snapshots, ...rest }: Backup, signal: AbortSignal): Promise<void> {
  const streams: Manifest["streams"] = [];
  for (const snapshot of snapshots) {
    await using source = await open(snapshot.file, "r");
    const { size: bytes } = await source.stat();
    streams.push({ ...snapshot.saved, bytes, sha256: await copy(source, { start: 0, bytes }, undefined, signal) });
  }
  const manifest = Buffer.from(JSON.stringify({ ...rest, streams } satisfies Manifest));
  if (manifest.length > manifestBytesMax)
    throw new CommandFailed(exitCodes.failed, `the backup ${oversized(manifest.length)}`);
  await using target = await open(file, "wx", secretMode);
  await target.writeFile(`${magic}${format} ${manifest.length} ${sha256(manifest)}\n`);
  await target.writeFile(manifest);
  for (const [index, snapshot] of snapshots.entries()) {
    await using source = await open(snapshot.file, "r");
    await copy(source, { start: 0, bytes: streams[index]?.bytes ?? 0 }, target, signal);
  }
  await target.sync();
}

/** Whether a new backup may replace what is at this path: nothing, an empty file, or a backup. */
export async function isReplaceable(file: string): Promise<boolean> {
  const found = await stat(file).catch(() => undefined);
  if (found === undefined) return true;
  if (!found.isFile()) return false;
  await using handle = await open(file, "r");
  return magic.startsWith((await readAt(handle, 0, magic.length)).toString("latin1"));
}

/** Checks every byte. Throws CommandFailed. */
export async function readArchive(file: string, signal: AbortSignal): Promise<Archive> {
  const found = await stat(file).catch((error: NodeJS.ErrnoException) => {
    throw new CommandFailed(exitCodes.failed, `${file} can't be read (${error.code})`);
  });
  if (!found.isFile()) throw unusable(file, "is not a regular file");
  if (found.size === 0) throw unusable(file, "is empty");
  await using handle = await open(file, "r");
  const head = (await readAt(handle, 0, firstLineBytesMax)).toString("latin1");
  if (!magic.startsWith(head.slice(0, magic.length))) throw unusable(file, "was not written by `baton backup`");
  const [line = "", number = format, length, id] = firstLineForm.exec(head) ?? [];
  if (Number(number) !== format)
    throw new CommandFailed(
      exitCodes.failed,
      `${file} has the format ${number}, and this version of baton reads the format ${format}`,
      "install the version that has made the backup",
    );
  if (Number(length) > manifestBytesMax) throw unusable(file, oversized(Number(length)));
  const start = line.length + Number(length ?? firstLineBytesMax);
  if (found.size < start) throw unusable(file, `is cut short after ${found.size} bytes`);
  const text = await readAt(handle, line.length, start - line.length);
  if (id === undefined || sha256(text) !== id) throw unusable(file, "is damaged: its first checksum does not match");
  const parsed = manifestSchema.safeParse(jsonOf(file, text));
  if (!parsed.success)
    throw unusable(file, `is damaged: ${parsed.error.issues[0]?.path.join(".") || "its manifest"} is not valid`);
  const size = parsed.data.streams.reduce((sum, { bytes }) => sum + bytes, start);
  if (found.size < size) throw unusable(file, `is cut short: it has ${found.size} of ${size} bytes`);
  const archive = { id, manifest: parsed.data, file, start };
  await readSnapshots(archive, undefined, signal);
  return archive;
}

/** Writes each snapshot to a file in the directory. */
export function unpack(archive: Archive, directory: string, signal: AbortSignal): Promise<readonly Snapshot[]> {
  return readSnapshots(archive, directory, signal);
}

/** Without a directory, it only compares the checksums. */
async function readSnapshots(archive: Archive, directory: string | undefined, signal: AbortSignal) {
  await using source = await open(archive.file, "r");
  const snapshots: Snapshot[] = [];
  let { start } = archive;
  for (const { bytes, sha256: expected, ...saved } of archive.manifest.streams) {
    const file = join(directory ?? "", `${snapshots.length}.snapshot`);
    await using target = directory === undefined ? undefined : await open(file, "w", secretMode);
    if ((await copy(source, { start, bytes }, target, signal)) !== expected)
      throw unusable(archive.file, `is damaged: the checksum of the stream ${saved.config.name} does not match`);
    snapshots.push({ saved, file });
    start += bytes;
  }
  return snapshots;
}

/** Returns the SHA-256 of the range, and appends the range to the target if there is one. */
async function copy(
  source: FileHandle,
  { start, bytes }: { readonly start: number; readonly bytes: number },
  target: FileHandle | undefined,
  signal: AbortSignal,
): Promise<string> {
  const hash = createHash("sha256");
  const buffer = Buffer.alloc(chunkBytes);
  for (let done = 0; done < bytes;) {
    signal.throwIfAborted();
    const { bytesRead } = await source.read(buffer, 0, Math.min(chunkBytes, bytes - done), start + done);
    if (bytesRead === 0) break;
    hash.update(buffer.subarray(0, bytesRead));
    await target?.writeFile(buffer.subarray(0, bytesRead));
    done += bytesRead;
  }
  return hash.digest("hex");
}

async function readAt(handle: FileHandle, position: number, bytes: number): Promise<Buffer> {
  const { buffer, bytesRead } = await handle.read(Buffer.alloc(bytes), 0, bytes, position);
  return buffer.subarray(0, bytesRead);
}

function jsonOf(file: string, manifest: Buffer): unknown {
  try {
    return JSON.parse(manifest.toString());
  } catch {
    throw unusable(file, "is damaged: its manifest is not JSON");
  }
}

function oversized(bytes: number): string {
  return `has a manifest of ${bytes} bytes, and the limit is ${manifestBytesMax / 1_048_576} MiB`;
}

function sha256(data: Uint8Array): string {
  return createHash("sha256").update(data).digest("hex");
}

function unusable(file: string, fault: string): CommandFailed {
  return new CommandFailed(exitCodes.failed, `${file} ${fault}`, "copy the backup again, or use another one");
}
