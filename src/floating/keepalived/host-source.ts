/** Finds and reads the configuration that keepalived uses on this host. */
import { existsSync, readFileSync, readlinkSync, statSync } from "node:fs";
import { hostname } from "node:os";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { listPids, networkIdOf } from "../../host/kernel/processes.ts";
import { type KeepalivedAddresses, readAddresses } from "./addresses.ts";
import { filesBelow } from "./files.ts";
import type { KeepalivedSource } from "./lines.ts";

export const usualFile = "/etc/keepalived/keepalived.conf";
/** Where Debian's and Red Hat's services have keepalived's arguments. */
const argumentFiles = ["/etc/default/keepalived", "/etc/sysconfig/keepalived"];

export function readKeepalived(sources: readonly KeepalivedSource[]): KeepalivedAddresses {
  return readAddresses(sources, ({ root }) => filesBelow(root));
}

/**
 * Returns one source for each keepalived that runs in this network namespace, or else what its service would read. `given` takes
 * precedence.
 */
export function findKeepalived(given: Partial<KeepalivedSource> = {}): KeepalivedSource[] {
  const running = listPids().flatMap(sourceOfProcess);
  const found = running.length > 0 ? running : [sourceOf(serviceArguments(), "/")];
  const file = given.file === undefined ? undefined : resolve(given.file);
  const chosen =
    file === undefined
      ? found.filter((source) => running.length > 0 || existsSync(source.file))
      : [{ ...(found.find((source) => source.file === file) ?? sourceOf([], "/")), file }];
  const sources = chosen.map((source) => ({ ...source, configId: given.configId ?? source.configId }));
  return [...new Map(sources.map((source) => [keyOf(source), source])).values()];
}

/** The processes of keepalived in this network namespace. */
export function keepalivedPids(): number[] {
  return listPids().filter((pid) => sourceOfProcess(pid).length > 0);
}

function sourceOfProcess(pid: number): KeepalivedSource[] {
  const read = (name: string): string => readFileSync(`/proc/${pid}/${name}`, "utf8");
  try {
    // In the snap package, the program's name ends with a kernel's version. The process must be root's, because any user can give a
    // process such a name.
    if (!/^keepalived(-\d+)?\n$/.test(read("comm")) || !/^Uid:\s+0\s/m.test(read("status"))) return [];
    if (networkIdOf(pid) !== networkIdOf("self")) return [];
    const args = read("cmdline").split("\0").slice(1);
    // The packaged agent may not look at another process's files.
    if (!existsSync(`/proc/${pid}/root`)) return [sourceOf(args, "/")];
    const hasOwnFiles = readlinkSync(`/proc/${pid}/ns/mnt`) !== readlinkSync("/proc/self/ns/mnt");
    return [sourceOf(args, readlinkSync(`/proc/${pid}/cwd`), hasOwnFiles ? `/proc/${pid}/root` : "")];
  } catch {
    // The process has ended.
    return [];
  }
}

/** Returns a key that is equal for the processes of one keepalived. Two containers may have different files at the same path. */
function keyOf({ configId, file, root }: KeepalivedSource): string {
  const device = root && statSync(root, { throwIfNoEntry: false })?.dev;
  return `${configId} ${file} ${device}`;
}

function serviceArguments(): string[] {
  const text = argumentFiles.map((file) => (existsSync(file) ? readFileSync(file, "utf8") : "")).join("\n");
  const settings = [...text.matchAll(/^\s*(?:DAEMON_ARGS|KEEPALIVED_OPTIONS)=(.*)$/gm)];
  return settings.at(-1)?.[1]?.match(/[^\s"']+/g) ?? [];
}

function sourceOf(args: string[], directory: string, root = ""): KeepalivedSource {
  const options = {
    "use-file": { type: "string", short: "f" },
    "config-id": { type: "string", short: "i" },
  } as const;
  const { values } = parseArgs({ args, options, strict: false });
  const file =
    values["use-file"] ??
    [usualFile, `/usr/local${usualFile}`].find((each) => filesBelow(root).match(each).length > 0) ??
    usualFile;
  return {
    file: resolve(directory, String(file)),
    configId: String(values["config-id"] ?? hostname().split(".")[0]),
    ...(root !== "" && { root }),
  };
}
