/** The probe and the commands on real disks that stall, without a cluster. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { describe, expect, it, vi } from "vitest";
import { tryCommand } from "../../../services/lab/command.ts";
import { repositoryRoot } from "../../check/files.ts";
import { hasLoopDevices } from "../power/disk.ts";
import { type FileSystem, HostDisk } from "./host-disk.ts";

const stalled = "the disk does not answer";
const waitMs = 60_000;

/** A stall of `device` makes the device of `disk` hang, while its file system accepts writes into the page cache. */
async function disks(resources: AsyncDisposableStack, fileSystem: FileSystem = "ext4") {
  const root = await mkdtemp(join(tmpdir(), "baton-stall-"));
  resources.defer(() => rm(root, { recursive: true }));
  const directory = join(root, "device/disk");
  const device = resources.use(await HostDisk.mount(join(root, "device")));
  const disk = resources.use(await HostDisk.mount(directory, fileSystem));
  const thaw = async (): Promise<void> => {
    await device.thaw();
    await disk.thaw();
  };
  resources.defer(thaw);
  return { directory, device, disk, thaw };
}

async function watchedDisks(resources: AsyncDisposableStack, fileSystem?: FileSystem) {
  const made = await disks(resources, fileSystem);
  const script = join(import.meta.dirname, "disk-watch.script.ts");
  const service = spawn(process.execPath, [script, made.directory], { stdio: ["pipe", "pipe", "inherit"] });
  const ended = once(service, "exit");
  resources.defer(async () => {
    await made.thaw();
    service.kill("SIGKILL");
    await ended;
  });
  let log = "";
  service.stdout.setEncoding("utf8").on("data", (piece: string) => {
    log += piece;
  });
  const logs = (text: string): Promise<void> => vi.waitFor(() => expect(log).toContain(text), waitMs);
  const probe = (name: string): Promise<void> => {
    service.stdin.write(`${name}\n`);
    return logs(`read ${name}.`);
  };
  await logs("first probe: undefined");
  return { ...made, service, logs, probe, log: () => log };
}

describe.skipIf(!hasLoopDevices).concurrent("a stalled disk (B8)", { timeout: 3 * waitMs }, () => {
  it.each([
    ["ext4", "disk"],
    ["ext4", "device"],
    ["xfs", "disk"],
    ["xfs", "device"],
  ] as const)("is named on %s if the %s hangs, and leaves threads for other work", async (fileSystem, part) => {
    await using resources = new AsyncDisposableStack();
    const watched = await watchedDisks(resources, fileSystem);
    await watched[part].stall();
    await watched.logs(`can't write to ${watched.directory}: ${stalled}`);
    for (let number = 0; number < 8; number++) await watched.probe(String(number));
    await watched.logs(`probe 7: can't write to ${watched.directory}: ${stalled}`);
    await watched.thaw();
    await watched.logs("the disk accepts writes again");
  });

  it("is not named if the device needs seconds for each write", async () => {
    await using resources = new AsyncDisposableStack();
    const { device, probe, logs, log } = await watchedDisks(resources);
    for (let round = 0; round < 5; round++) {
      await device.stall();
      await probe(String(round));
      await delay(2_000);
      await device.thaw();
      await logs(`probe ${round}: undefined`);
    }
    expect(log()).not.toContain(stalled);
  });

  it("is not named if the process was paused during a write", async () => {
    await using resources = new AsyncDisposableStack();
    const { disk, service, probe, logs, log } = await watchedDisks(resources);
    await disk.stall();
    await probe("paused");
    service.kill("SIGSTOP");
    await delay(9_000);
    service.kill("SIGCONT");
    await probe("continued");
    await disk.thaw();
    await logs("probe paused: undefined");
    expect(log()).not.toContain(stalled);
  });

  it.each(["disk", "device"] as const)("is named by the commands of a pair's host if the %s hangs", async (part) => {
    await using resources = new AsyncDisposableStack();
    const made = await disks(resources);
    const stateDirectory = join(made.directory, "state");
    await mkdir(stateDirectory);
    const floating = [{ address: "10.77.0.100", peers: ["10.77.0.12"] }];
    await writeFile(join(made.directory, "agent.yaml"), JSON.stringify({ name: "vm-a", stateDirectory, floating }));
    // The installation often lies on the same file system.
    const cache = part === "disk" ? [`NODE_COMPILE_CACHE=${join(made.directory, "cache")}`] : [];
    const baton = ["--net", "env", `BATON_DIRECTORY=${made.directory}`, ...cache, join(repositoryRoot, "bin/baton")];
    await made[part].stall();
    const results = await Promise.all(
      ["status", "floating", "doctor"].map((name) => tryCommand("unshare", [...baton, name], { timeoutMs: waitMs })),
    );
    for (const { stdout, stderr } of results) {
      const text = stdout.replaceAll(/\s+/g, " ");
      expect(text, stderr).toContain(`can't write to ${stateDirectory}: ${stalled}`);
      expect(text).toContain("repair that disk");
    }
    await made.thaw();
    await vi.waitFor(async () => expect(await readdir(stateDirectory)).toEqual([]), waitMs);
  });
});
