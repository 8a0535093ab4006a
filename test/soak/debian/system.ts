/** Builds the disk of a Debian release on which baton's package is installed. */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { promisify } from "node:util";

const run = promisify(execFile);
const cache = process.env["CACHE"] ?? "/var/tmp/baton-debian";

/** Gives baton's services the time that they need to start on an emulated processor. */
export const patienceFile = "/etc/systemd/system/baton-.service.d/emulation.conf";

/** Runs on this machine's processor, because unpacking takes minutes under emulation. */
const installScript = `
mkdir root
mount -o loop disk.img root
cp "$1" root/tmp/baton.deb
chroot root dpkg --force-unsafe-io --install /tmp/baton.deb
sed -i /share/d root/etc/fstab
mkdir -p "root$(dirname ${patienceFile})"
printf '[Unit]\\nJobRunningTimeoutSec=10min\\n[Service]\\nTimeoutStartSec=10min\\n' >root${patienceFile}
umount root`;

/** Returns the directory of the system. It is built again only for another package or another image. */
export async function installedSystem(suite: string, packageFile: string): Promise<string> {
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
