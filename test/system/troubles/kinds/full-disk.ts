/** Another program fills the host's disk, and the operator deletes its file. */
import { bootWith, type DiskTrouble, diskTrouble } from "../disk-trouble.ts";
import type { Trouble } from "../trouble.ts";

const filled: Omit<DiskTrouble, "name"> = {
  error: "no space left on device",
  begin: ({ site, host }) => site.machine(host).disk.fill(),
  end: ({ site, host }) => site.machine(host).disk.free(),
};

export const fullDisk: Trouble = diskTrouble({ ...filled, name: "full disk", roleInCi: "control host" });

/** NATS then allows itself no storage. */
export const bootWithFullDisk: Trouble = diskTrouble({
  ...filled,
  name: "full disk since the boot",
  isAtBoot: true,
  begin: (row) => bootWith(row, () => filled.begin(row)),
  failsOver: ({ role }) => role === "holder",
});

/** The new process has never seen the full disk, as after a trouble that falls between two of its checks. */
export const unseenFullDisk: Trouble = diskTrouble({
  ...filled,
  name: "full disk that ends while baton restarts",
  async end(row) {
    const service = row.role === "control host" ? "coordinator" : "agent";
    await row.site.cluster.stop(row.host, service);
    await filled.end?.(row);
    await row.site.cluster.restart(row.host, service);
  },
});
