/** Where Linux shares the processors among sessions, the priority of a process counts only within its session. */
import { existsSync, writeFileSync } from "node:fs";

export function prioritiseSession(pid: number, nice: number): void {
  if (existsSync(`/proc/${pid}/autogroup`)) writeFileSync(`/proc/${pid}/autogroup`, String(nice));
}
