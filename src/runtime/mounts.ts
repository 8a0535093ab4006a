/** Reads the mounts of this process. */
import { readFile, realpath } from "node:fs/promises";

/** Whether the file system itself is read-only, and not only this process's mount of it. False if that is not known. */
export async function isFileSystemReadOnly(directory: string): Promise<boolean> {
  try {
    const path = `${await realpath(directory)}/`;
    const mounts = (await readFile("/proc/self/mountinfo", "utf8")).trim().split("\n").map(parseMount);
    const above = mounts.filter(({ point }) => point === "/" || path.startsWith(`${point}/`));
    return above.toSorted((a, b) => a.point.length - b.point.length).at(-1)?.isReadOnly === true;
  } catch {
    return false;
  }
}

/** The last field has the options of the file system: see proc_pid_mountinfo(5). */
function parseMount(line: string): { readonly point: string; readonly isReadOnly: boolean } {
  const fields = line.split(" ");
  const point = (fields[4] ?? "").replace(/\\([0-7]{3})/g, (_all, octal: string) =>
    String.fromCharCode(Number.parseInt(octal, 8)),
  );
  return { point, isReadOnly: /^ro\b/.test(fields.at(-1) ?? "") };
}
