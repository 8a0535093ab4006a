/**
 * Stores one value on disk. After a crash at any moment, the file contains the old or the new value, never a part of
 * one.
 *
 * The value is written to a second file, flushed, and renamed over the first. The first line is a checksum of the rest,
 * which reveals damage. The codec defines the format of the value.
 */
import { createHash } from "node:crypto";
import { accessSync, constants, mkdirSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import type { Result } from "../core/api/result.ts";
import { inDiskQueue, replaceFile } from "./disk-queue.ts";
import { ServiceError } from "./service-error.ts";
import { privateDirectoryMode } from "./small-files.ts";

export interface FileCodec<T> {
  encode(value: T): Uint8Array;
  decode(bytes: Uint8Array): Result<T, string>;
}

export type FileContent<T> =
  | { readonly kind: "found"; readonly value: T }
  | { readonly kind: "missing" }
  /** `message` names the file, the cause and the next step. */
  | { readonly kind: "damaged"; readonly message: string };

/** Maximum size of a file. A state is smaller, because the message that delivered it has at most 16 MiB. */
const fileBytesMax = 64 * 1024 * 1024;
const headerForm = /^baton-state 1 ([0-9a-f]{64})$/;

/** Creates the directory if it is missing. @throws ServiceError if it can't be created or written */
export function prepareStateDirectory(directory: string): void {
  try {
    mkdirSync(directory, { recursive: true, mode: privateDirectoryMode });
    accessSync(directory, constants.R_OK | constants.W_OK | constants.X_OK);
  } catch (error) {
    const cause = error instanceof Error ? error.message : String(error);
    throw new ServiceError(
      `stateDirectory ${directory}: can't store the state that must survive a reboot: ${cause}. Choose another directory, or make this one writable`,
    );
  }
}

/** Rejects only if the file exists but can't be read. */
export async function readStateFile<T>(path: string, codec: FileCodec<T>): Promise<FileContent<T>> {
  await using file = await openIfThere(path);
  if (file === undefined) return { kind: "missing" };
  const { size } = await file.stat();
  if (size > fileBytesMax) return damaged(path, `it has ${size} bytes; the maximum is ${fileBytesMax}`);
  const bytes = await file.readFile();
  const end = bytes.indexOf("\n");
  const digest = headerForm.exec(bytes.subarray(0, Math.max(0, end)).toString("latin1"))?.[1];
  if (digest === undefined) return damaged(path, "its first line is invalid");
  const body = bytes.subarray(end + 1);
  if (sha256(body) !== digest) return damaged(path, "its checksum does not match");
  const decoded = codec.decode(body);
  return decoded.ok ? { kind: "found", value: decoded.value } : damaged(path, decoded.error);
}

/** Resolves when the value is on disk. Creates the directory if it is missing. */
export async function writeStateFile<T>(path: string, value: T, codec: FileCodec<T>): Promise<void> {
  const body = codec.encode(value);
  await inDiskQueue(() => replaceFile(path, [`baton-state 1 ${sha256(body)}\n`, body], { makesDirectory: true }));
}

async function openIfThere(path: string): Promise<FileHandle | undefined> {
  try {
    return await open(path, "r");
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return undefined;
    throw error;
  }
}

function damaged(path: string, cause: string): { readonly kind: "damaged"; readonly message: string } {
  return { kind: "damaged", message: `${path} can't be used: ${cause}; the next state replaces it` };
}

function sha256(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}
