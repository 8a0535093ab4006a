/** What commands and services share about their small files. Only a service loads the mirror itself (file-mirror.ts). */
import type { Stats } from "node:fs";

export const privateFileMode = 0o600;
export const privateDirectoryMode = 0o700;

export interface WriteOptions {
  /** Without it, only the owner can read the file. */
  readonly access?: Pick<Stats, "mode" | "uid" | "gid">;
  /** Processes that write the same file each need their own. */
  readonly temporary?: string;
  /** False for a file that a crash of the host may leave empty. */
  readonly flush?: boolean;
  /** The directory is created if it is missing. */
  readonly makesDirectory?: boolean;
}

export interface SmallFile {
  readonly text: string;
  readonly mode: number;
  readonly mtimeMs: number;
}

export interface Change {
  readonly content: SmallFile | undefined;
  /** Makes the change on the disk. */
  readonly store: () => Promise<void>;
}

export interface Mirror {
  covers(path: string): boolean;
  hasFolder(directory: string): boolean;
  has(path: string): boolean;
  /** Undefined if the file does not exist. Throws the error of the last attempt to read it. */
  read(path: string): SmallFile | undefined;
  /** The names of the covered files. */
  list(directory: string): string[];
  /** Of the changes that wait for the disk, only the newest is stored. A failed one is tried again. */
  change(path: string, change: Change): void;
  write(path: string, text: string, options: WriteOptions): void;
  written(path: string): Promise<void>;
  /** Resolves when the mirror has what the disk had at the call. */
  reread(path: string): Promise<void>;
}

/** Those that are open in this process. */
export const mirrors: Set<Mirror> = new Set();

/** Undefined in a command or a library, and for a file that no mirror covers. */
export function mirrorOf(path: string): Mirror | undefined {
  return [...mirrors].find((mirror) => mirror.covers(path));
}

export function mirrorOfFolder(directory: string): Mirror | undefined {
  return [...mirrors].find((mirror) => mirror.hasFolder(directory));
}

/** Resolves when this process's changes of the files are on the disk. Rejects if a write has failed or is overdue. */
export async function filesWritten(...paths: readonly string[]): Promise<void> {
  for (const path of paths) await mirrorOf(path)?.written(path);
}
