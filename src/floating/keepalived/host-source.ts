/** Finds and reads the configuration that keepalived uses on this host. */
import { existsSync, readdirSync, readFileSync, readlinkSync, statSync } from "node:fs";
import { hostname } from "node:os";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { glob } from "../../host/kernel/glob.ts";
import { decodeConfigText } from "../../runtime/config-text.ts";
import { type KeepalivedAddresses, readAddresses } from "./addresses.ts";
import type { Files, KeepalivedSource } from "./lines.ts";

export const usualFile = "/etc/keepalived/keepalived.conf";
/** Where Debian's and Red Hat's services have keepalived's arguments. */
const argumentFiles = ["/etc/default/keepalived", "/etc/sysconfig/keepalived"];

const files: Files = {
  read: (file) => decodeConfigText(readFileSync(file)),
  match: (pattern) => glob(pattern).filter((file) => statSync(file, { throwIfNoEntry: false })?.isFile()),
};

export function readKeepalived(sources: readonly KeepalivedSource[]): KeepalivedAddresses {
  return readAddresses(sources, files);
}

/** One for each keepalived that runs in this network namespace, or else what its service would read. `given` takes precedence. */
export function findKeepalived(given: Partial<KeepalivedSource> = {}): KeepalivedSource[] {
  const running = readdirSync("/proc").flatMap(sourceOfProcess);
  const found = running.length > 0 ? running : [sourceOf(serviceArguments(), "/")];
  const file = given.file === undefined ? undefined : resolve(given.file);
  const chosen =
    file === undefined
      ? found.filter((source) => running.length > 0 || existsSync(source.file))
      : [{ ...(found.find((source) => source.file === file) ?? sourceOf([], "/")), file }];
  const sources = chosen.map((source) => ({ ...source, configId: given.configId ?? source.configId }));
  return [...new Map(sources.map((source) => [`${source.configId} ${source.file}`, source])).values()];
}

function sourceOfProcess(pid: string): KeepalivedSource[] {
  const at = (name: string): string => `/proc/${pid}/${name}`;
  try {
    // Any user can give a process this name.
    if (readFileSync(at("comm"), "utf8") !== "keepalived\n" || !/^Uid:\s+0\s/m.test(readFileSync(at("status"), "utf8")))
      return [];
    if (readlinkSync(at("ns/net")) !== readlinkSync("/proc/self/ns/net")) return [];
    return [sourceOf(readFileSync(at("cmdline"), "utf8").split("\0").slice(1), readlinkSync(at("cwd")))];
  } catch {
    // It is no process, or has ended.
    return [];
  }
}

function serviceArguments(): string[] {
  const text = argumentFiles.map((file) => (existsSync(file) ? readFileSync(file, "utf8") : "")).join("\n");
  const settings = [...text.matchAll(/^\s*(?:DAEMON_ARGS|KEEPALIVED_OPTIONS)=(.*)$/gm)];
  return settings.at(-1)?.[1]?.match(/[^\s"']+/g) ?? [];
}

function sourceOf(args: string[], directory: string): KeepalivedSource {
  const options = {
    "use-file": { type: "string", short: "f" },
    "config-id": { type: "string", short: "i" },
  } as const;
  const { values } = parseArgs({ args, options, strict: false });
  const file = values["use-file"] ?? [usualFile, `/usr/local${usualFile}`].find(existsSync) ?? usualFile;
  return { file: resolve(directory, String(file)), configId: String(values["config-id"] ?? hostname().split(".")[0]) };
}
