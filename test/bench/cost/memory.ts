/** The memory of a process. */
import { readFileSync } from "node:fs";

export interface Memory {
  readonly residentBytes: number;
  /** The part that is not read from files, such as the program of Node.js. */
  readonly anonymousBytes: number;
  readonly peakBytes: number;
}

export function memoryOf(pid: number): Memory {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  const bytes = (field: string): number => Number(new RegExp(`^${field}:\\s*(\\d+)`, "m").exec(status)?.[1]) * 1_024;
  return { residentBytes: bytes("VmRSS"), anonymousBytes: bytes("RssAnon"), peakBytes: bytes("VmHWM") };
}

export const formatMemory = (bytes: number): string => `${(bytes / 1e6).toFixed(0)} MB`;
