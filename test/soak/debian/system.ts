/** Builds the disk of a Debian release on which baton's package is installed. */

import { fail } from "node:assert";
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import { builtDeb } from "../built-packages.ts";

const run = promisify(execFile);
const cache = process.env["CACHE"] ?? "/var/tmp/baton-debian";

const releases = [
  { version: "12", suite: "bookworm", kernel: "6.1" },
  { version: "13", suite: "trixie", kernel: "6.12" },
] as const;

/** The variable DEBIAN_VERSION chooses it. */
export const release: (typeof releases)[number] =
  releases.find(({ version }) => version === (process.env["DEBIAN_VERSION"] || "12")) ??
  fail("DEBIAN_VERSION must be 12 or 13");

/** Where the system keeps the package's file. */
export const installedPackage = "/root/baton.deb";
/** Gives baton's services the time that they need to start on an emulated processor, and a cache that shortens it. */
export const patienceFile = "/etc/systemd/system/baton-.service.d/emulation.conf";

/** Runs on this machine's processor, because unpacking takes minutes under emulation. */
const installScript = `
mkdir root
mount -o loop disk.img root
cp "$1" root${installedPackage}
chroot root dpkg --force-unsafe-io --install ${installedPackage}
sed -i /share/d root/etc/fstab
mkdir -p "root$(dirname ${patienceFile})"
printf '[Unit]\\nJobRunningTimeoutSec=10min\\n[Service]\\nTimeoutStartSec=10min\\nEnvironment=NODE_COMPILE_CACHE=/var/lib/baton/cache\\n' >root${patienceFile}
umount root`;

/** Returns the directory of the system. It is built again only for another package or another image. */
export async function systemUnderTest(): Promise<string> {
  const [{ suite }, packageFile] = [release, await builtDeb()];
  const [image, system] = [join(cache, suite), join(cache, `${suite}-installed`)];
  await run(join(import.meta.dirname, "image.sh"), [suite, image]);
  const hash = createHash("sha256")
    .update(readFileSync(join(image, "stamp")))
    .update(installScript);
  const stamp = join(system, hash.update(readFileSync(packageFile)).digest("hex"));
  if (existsSync(stamp)) return system;
  rmSync(system, { recursive: true, force: true });
  mkdirSync(system);
  await run("cp", ["--sparse=always", "disk.img", "vmlinuz", "initrd", system], { cwd: image });
  await run("unshare", ["--mount", "sh", "-ec", installScript, "install", resolve(packageFile)], { cwd: system });
  writeFileSync(stamp, "");
  return system;
}
