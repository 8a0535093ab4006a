/** Builds the disk of a Debian release on which baton's package is installed. */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import { repositoryRoot } from "../../check/files.ts";

const run = promisify(execFile);
const cache = process.env["CACHE"] ?? "/var/tmp/baton-debian";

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

/** Builds the package, unless the variable DEB names one. */
export async function packageUnderTest(): Promise<Disposable & { readonly file: string }> {
  const directory = mkdtempSync(join(tmpdir(), "baton-deb-"));
  using cleanUp = new DisposableStack();
  cleanUp.defer(() => rmSync(directory, { recursive: true, force: true }));
  const named = process.env["DEB"];
  if (!named) await run("sh", [join(repositoryRoot, "packaging/deb/build"), directory]);
  return Object.assign(cleanUp.move(), { file: named || join(directory, readdirSync(directory)[0] ?? "") });
}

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
