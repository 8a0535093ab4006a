/**
 * Lets a command find a stalled disk, and still exit. Not even SIGKILL ends a process while one of its writes waits for such a disk.
 * So a small program writes in the command's place, and stays behind until the disk answers.
 */
import { spawn } from "node:child_process";
import { diskAdvice } from "../../src/core/status/disk-trouble.ts";
import type { Finding } from "../../src/core/status/findings.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import { limitWrite } from "../../src/runtime/disk-limit.ts";

const flushEmptyFile =
  'file=$(mktemp "$0/.probe-XXXXXX") || exit; { rm "$file"; dd if=/dev/null conv=fsync; } >>"$file"';

/** Names the first directory whose disk does not complete a write in time. A write that fails is no stall. */
export async function findStalledDisk(directories: readonly string[]): Promise<string | undefined> {
  const troubles = await Promise.all(directories.map((one) => limitWrite(systemClock, one, () => writeInProgram(one))));
  return troubles.find((trouble) => trouble !== undefined);
}

export async function judgeDisks(directories: readonly string[]): Promise<Finding[]> {
  const trouble = await findStalledDisk(directories);
  if (trouble === undefined) return [];
  return [{ id: "host-disk-stalled", severity: "warning", text: `This host ${trouble}.`, next: diskAdvice(trouble) }];
}

function writeInProgram(directory: string): Promise<undefined> {
  // In its own session, so that a Ctrl-C does not keep it from removing its file.
  const program = spawn("/bin/sh", ["-c", flushEmptyFile, directory], { stdio: "ignore", detached: true });
  program.unref();
  return new Promise((resolve) => {
    for (const end of ["exit", "error"]) program.on(end, () => resolve(undefined));
  });
}
