/** The disk of one host: an ext4 or XFS file system in a sparse file. The folder `run` is in memory, as /run is. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync } from "node:fs";
import { mkdir, rename, rm, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { runCommand, tryCommand } from "../../../services/lab/command.ts";

/** JetStream wants room for the limits of its streams. The file takes only what is written. */
const diskBytes = 8 * 1024 ** 3;
const blockBytes = 4_096;
const refillIntervalMs = 50;

export type FileSystem = "ext4" | "xfs";

const formats: Readonly<Record<FileSystem, { readonly make: readonly string[]; readonly mount: string }>> = {
  ext4: { make: ["-q", "-m", "0", "-E", "lazy_itable_init=1,lazy_journal_init=1"], mount: "loop,noinit_itable" },
  // After a power cut, another mount namespace may still have the old copy.
  xfs: { make: ["-q"], mount: "loop,nouuid" },
};

export class HostDisk implements AsyncDisposable {
  readonly #directory: string;
  readonly #fileSystem: FileSystem;
  readonly #image: string;
  readonly #filler: string;
  readonly #unmount: () => Promise<unknown>;
  #refill: NodeJS.Timeout | undefined;
  #isStalled = false;

  private constructor(directory: string, fileSystem: FileSystem) {
    this.#directory = directory;
    this.#fileSystem = fileSystem;
    this.#image = `${directory}.image`;
    this.#filler = join(directory, "filler");
    // The input also ends if the test's process is killed.
    const cleanUp = 'read -r _; mountpoint -q "$0" && fsfreeze --unfreeze "$0"; umount --lazy "$0"; rm -f "$1"';
    const guard = spawn("sh", ["-c", cleanUp, directory, this.#image], {
      stdio: ["pipe", "ignore", "ignore"],
      detached: true,
    });
    const ended = once(guard, "exit");
    this.#unmount = () => {
      guard.stdin.end();
      return ended;
    };
  }

  /** The image lies beside the directory. If that is on another HostDisk, a stall of that one makes this one's device hang. */
  static async mount(directory: string, fileSystem: FileSystem = "ext4"): Promise<HostDisk> {
    await mkdir(directory);
    await using onFailure = new AsyncDisposableStack();
    const disk = onFailure.use(new HostDisk(directory, fileSystem));
    await writeFile(disk.#image, "");
    await truncate(disk.#image, diskBytes);
    await runCommand(`mkfs.${fileSystem}`, [...formats[fileSystem].make, disk.#image]);
    await disk.#mount();
    onFailure.move();
    return disk;
  }

  /** Every write waits until {@link thaw}, and no signal ends a process that waits. Reads work. */
  async stall(): Promise<void> {
    await this.#expectMounted();
    await runCommand("fsfreeze", ["--freeze", this.#directory]);
    this.#isStalled = true;
  }

  /** Does nothing unless the disk is stalled. */
  async thaw(): Promise<void> {
    if (this.#isStalled) await runCommand("fsfreeze", ["--unfreeze", this.#directory]);
    this.#isStalled = false;
  }

  /**
   * Loses all that the kernel has not written to the device, and mounts the rest again. `powerOff` must end the processes that use
   * the disk. Their writes fail with EIO until then, so pause them before if they must not react.
   */
  async cutPower(powerOff: () => Promise<void>): Promise<void> {
    await this.#expectMounted();
    // Without -f, the shutdown does not write the journal.
    await runCommand("xfs_io", ["-x", "-c", "shutdown", this.#directory]);
    await powerOff();
    // The mount namespaces of other hosts keep the old file system, so the new one needs another file.
    await runCommand("cp", ["--sparse=always", this.#image, `${this.#image}.cut`]);
    await rename(`${this.#image}.cut`, this.#image);
    await runCommand("umount", ["--lazy", "--no-canonicalize", this.#directory]);
    await this.#mount();
  }

  /** Takes all free blocks, and those that become free later, as a growing log does. */
  async fill(): Promise<void> {
    await tryCommand("fallocate", ["--length", String(diskBytes), this.#filler]);
    this.#takeFreeBlocks();
    this.#refill = setInterval(() => this.#takeFreeBlocks(), refillIntervalMs);
  }

  async free(): Promise<void> {
    clearInterval(this.#refill);
    await rm(this.#filler);
  }

  /** Writes fail with EROFS. Linux refuses `ro` while a file is open for writing. */
  async remount(mode: "ro" | "rw"): Promise<void> {
    await runCommand("mount", ["-o", `remount,${mode}`, this.#directory]);
  }

  /** Writes fail with EPERM, also those to open files. The folders come first, so that the files stay as they are listed. */
  async setImmutable(isImmutable: boolean): Promise<void> {
    const outsideRun = [this.#directory, "-ignore_readdir_race", "-path", join(this.#directory, "run"), "-prune", "-o"];
    for (const type of ["d", "f"])
      await runCommand("find", [...outsideRun, "-type", type, "-exec", "chattr", isImmutable ? "+i" : "-i", "{}", "+"]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#refill);
    await this.#unmount();
  }

  async #mount(): Promise<void> {
    const run = join(this.#directory, "run");
    await runCommand("mount", ["-o", formats[this.#fileSystem].mount, this.#image, this.#directory]);
    await mkdir(run, { recursive: true });
    await runCommand("mount", ["-t", "tmpfs", "-o", "size=16m,mode=755", "run", run]);
  }

  /** Otherwise a freeze or a shutdown would hit the machine's own file system. */
  async #expectMounted(): Promise<void> {
    await runCommand("mountpoint", ["-q", this.#directory]);
  }

  #takeFreeBlocks(): void {
    try {
      for (;;) appendFileSync(this.#filler, Buffer.alloc(blockBytes));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
    }
  }
}
