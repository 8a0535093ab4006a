/** Watches the directory in its argument, as a service does. Each line on stdin starts a probe, and then reads a file in libuv's pool. */
import { readFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { DiskWatch, probeDisks } from "../../../src/runtime/disk-watch.ts";
import { createLog } from "../../../src/runtime/log.ts";

const directories = process.argv.slice(2);
const log = createLog({ service: "agent", name: "vm-a" });
using _watch = new DiskWatch(directories, log);
log.info(`first probe: ${await probeDisks(directories)}`);
for await (const line of createInterface({ input: process.stdin })) {
  void probeDisks(directories).then((trouble) => log.info(`probe ${line}: ${trouble}`));
  void readFile("/proc/self/comm").then(() => log.info(`read ${line}.`));
}
