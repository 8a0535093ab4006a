/** Says how far back the stored connection events reach. Pure. */
import { formatDuration } from "../api/duration.ts";
import type { EventHistory } from "../api/status.ts";
import { formatBytes } from "../api/units.ts";

export function historyText({ sinceMs, bytes, bytesMax }: EventHistory, nowMs: number): string {
  const size = bytesMax > 0 ? `${formatBytes(bytes)} of ${formatBytes(bytesMax)}` : formatBytes(bytes);
  const reach = formatDuration(Math.max(0, nowMs - sinceMs));
  return `Connection events reach back ${reach}, to ${new Date(sinceMs).toISOString().replace(/\.\d+/, "")} (${size}).`;
}
