/** A directory on a disk of its own, which can lose its power: it then has only what the kernel had written to the device. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { rename, rm, truncate, writeFile } from "node:fs/promises";
import { runCommand } from "../../../services/lab/command.ts";
import { syncSetting } from "../../../src/cluster/bus/nats-sync.ts";

/** Most containers have none. */
export const hasLoopDevices: boolean = existsSync("/dev/loop-control");

const diskBytes = 1024 * 1024 * 1024;

/** Lets a NATS server confirm writes before they are on its disk, as version 2.9 does. The server must not run. */
export function removeSyncSetting(file: string): void {
  writeFileSync(file, readFileSync(file, "utf8").replace(`, ${syncSetting}`, ""));
}

export class Disk implements AsyncDisposable {
  readonly #directory: string;
  readonly #image: string;

  private constructor(directory: string, image: string) {
    this.#directory = directory;
    this.#image = image;
  }

  /** Moves the content of the directory to a file system in `image`. No process may use the directory. */
  static async under(directory: string, image: string): Promise<Disk> {
    await writeFile(image, "");
    await truncate(image, diskBytes);
    await runCommand("mkfs.ext4", ["-q", "-E", "lazy_itable_init=1,lazy_journal_init=1", "-d", directory, image]);
    const disk = new Disk(directory, image);
    await disk.#mount();
    return disk;
  }

  async sync(): Promise<void> {
    await runCommand("sync", ["-f", this.#directory]);
  }

  /** Discards all writes that are only in the page cache. The processes that use the disk must have been killed. */
  async losePower(): Promise<void> {
    await runCommand("cp", ["--sparse=always", this.#image, `${this.#image}.cut`]);
    await runCommand("umount", [this.#directory]);
    await rename(`${this.#image}.cut`, this.#image);
    await this.#mount();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await runCommand("umount", ["--lazy", this.#directory]);
    await rm(this.#image, { force: true });
  }

  /** The journal is committed only on request, so that the image does not change while it is copied. */
  async #mount(): Promise<void> {
    await runCommand("mount", ["-o", "loop,commit=600,noinit_itable", this.#image, this.#directory]);
  }
}
