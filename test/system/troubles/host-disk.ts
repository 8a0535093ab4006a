/** The disk of one host: an ext4 file system in a sparse file. The folder `run` is in memory, as /run is. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync } from "node:fs";
import { mkdir, rm, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { runCommand, tryCommand } from "../../../services/lab/command.ts";

/** JetStream wants room for the limits of its streams. The file takes only what is written. */
const diskBytes = 8 * 1024 ** 3;
const blockBytes = 4_096;
const refillIntervalMs = 50;

export class HostDisk implements AsyncDisposable {
  readonly #directory: string;
  readonly #filler: string;
  readonly #unmount: () => Promise<unknown>;
  #refill: NodeJS.Timeout | undefined;

  private constructor(directory: string) {
    this.#directory = directory;
    this.#filler = join(directory, "filler");
    // The input also ends if the test's process is killed.
    const guard = spawn("sh", ["-c", 'read -r _; umount --lazy "$0"', directory], {
      stdio: ["pipe", "ignore", "ignore"],
      detached: true,
    });
    const ended = once(guard, "exit");
    this.#unmount = () => {
      guard.stdin.end();
      return ended;
    };
  }

  static async mount(directory: string): Promise<HostDisk> {
    const image = `${directory}.image`;
    await mkdir(directory);
    await writeFile(image, "");
    await truncate(image, diskBytes);
    await runCommand("mkfs.ext4", ["-q", "-m", "0", "-E", "lazy_itable_init=1,lazy_journal_init=1", image]);
    await runCommand("mount", ["-o", "loop,noinit_itable", image, directory]);
    const disk = new HostDisk(directory);
    await rm(image);
    await mkdir(join(directory, "run"));
    await runCommand("mount", ["-t", "tmpfs", "-o", "size=16m,mode=755", "run", join(directory, "run")]);
    return disk;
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

  #takeFreeBlocks(): void {
    try {
      for (;;) appendFileSync(this.#filler, Buffer.alloc(blockBytes));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
    }
  }
}
