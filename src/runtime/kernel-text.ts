/** Reads files of /proc and /sys that may be missing. */
import { existsSync, readFileSync } from "node:fs";

/** Empty if the file is missing or unreadable, as after the end of its process. */
export function readKernelText(file: string): string {
  try {
    return existsSync(file) ? readFileSync(file, "utf8") : "";
  } catch {
    return "";
  }
}
