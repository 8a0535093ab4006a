/** Modules of the running kernel. */
import { existsSync, readFileSync } from "node:fs";
import { release } from "node:os";

/** Whether the module is loaded, or built into the kernel. Only modules with parameters or a version are found. */
export function isLoaded(name: string): boolean {
  return existsSync(`/sys/module/${name}`);
}

/**
 * Whether the module is on this host's disk, so that the kernel can load it when it is needed. False where the disk can't
 * be read, as in containers and in systemd units with `ProtectKernelModules`.
 */
export function isInstalled(name: string): boolean {
  try {
    return readFileSync(`/lib/modules/${release()}/modules.dep`, "utf8").includes(`/${name}.ko`);
  } catch {
    return false;
  }
}
