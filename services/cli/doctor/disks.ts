/** Checks that the disks of this host's services accept writes. */
import { accessSync, constants } from "node:fs";
import { join } from "node:path";
import { readOrNothing } from "../../../src/coordinator/authority/nats-users-file.ts";
import { storeDirectoryIn } from "../../../src/coordinator/control-hosts/nats-conf.ts";
import { diskAdvice } from "../../../src/core/status/disk-trouble.ts";
import { diskFaultOf } from "../../../src/runtime/disk-fault.ts";
import { probeDisks } from "../../../src/runtime/disk-watch.ts";
import { hostSettings, writtenDirectories } from "../../../src/runtime/host-settings.ts";
import { findStalledDisk } from "../stalled-disk.ts";
import type { CheckResult } from "./check.ts";

/** Empty if this user sees no directory of a service. */
export async function checkDisks(configDirectory: string): Promise<CheckResult[]> {
  const name = "disks";
  const store = storeDirectoryIn(readOrNothing(join(configDirectory, "nats.conf")) ?? "");
  const directories = [store, ...writtenDirectories(hostSettings(configDirectory))].filter(mayWrite);
  if (directories.length === 0) return [];
  const found = (await findStalledDisk(directories)) ?? (await probeDisks(directories));
  if (found === undefined) return [{ name, state: "ok", found: "the directories of the services accept writes" }];
  return [{ name, state: "failed", found, next: diskAdvice(found) }];
}

/** Also true if only the disk forbids it. */
function mayWrite(directory: string): boolean {
  try {
    accessSync(directory, constants.W_OK);
    return true;
  } catch (error) {
    return diskFaultOf(error) !== undefined;
  }
}
