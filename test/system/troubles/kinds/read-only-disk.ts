/** The host's disk refuses all writes for a time. */
import { bootWith, diskTrouble } from "../disk-trouble.ts";
import type { Trouble } from "../trouble.ts";

/** Under running services, only an error makes a file system read-only, and it then stays so. Immutable files stand in for that. */
export const readOnlyDisk: Trouble = diskTrouble({
  name: "read-only disk",
  error: "operation not permitted",
  begin: ({ site, host }) => site.machine(host).disk.setImmutable(true),
  end: ({ site, host }) => site.machine(host).disk.setImmutable(false),
});

export const bootWithReadOnlyDisk: Trouble = diskTrouble({
  name: "read-only disk since the boot",
  error: "read-only file system",
  isAtBoot: true,
  begin: (row) => bootWith(row, () => row.site.machine(row.host).disk.remount("ro")),
  end: ({ site, host }) => site.machine(host).disk.remount("rw"),
  failsOver: ({ role }) => role === "holder",
});
