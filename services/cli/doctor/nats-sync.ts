/**
 * Names the NATS servers that confirm a write before it is on their disk.
 * A server tells its version to every client, but not its settings. So those are checked only on the server's own host.
 */
import { join } from "node:path";
import { greetingOf } from "../../../src/cluster/bus/nats-greeting.ts";
import { natsUpgradeAdvice } from "../../../src/cluster/bus/nats-program.ts";
import { hasSyncSetting, syncVersionMin } from "../../../src/cluster/bus/nats-sync.ts";
import { isAtLeast } from "../../../src/cluster/bus/nats-version.ts";
import { readOrNothing } from "../../../src/coordinator/authority/nats-users-file.ts";
import { storeDirectoryIn } from "../../../src/coordinator/control-hosts/nats-conf.ts";
import { formatEndpoint, natsAddress } from "../../../src/runtime/endpoint.ts";
import type { CheckResult } from "./check.ts";

const debianFile = "/etc/nats-server.conf";

export async function checkSync(
  servers: readonly string[],
  configDirectory: string,
  signal: AbortSignal,
): Promise<CheckResult[]> {
  const old = (await Promise.all(servers.map((server) => checkVersion(server, signal)))).flat();
  return old.length > 0
    ? old
    : checkFile([join(configDirectory, "nats.conf"), ...(servers.length > 0 ? [debianFile] : [])]);
}

async function checkVersion(server: string, signal: AbortSignal): Promise<CheckResult[]> {
  const { host, port } = natsAddress(server);
  const { version } = (await greetingOf(formatEndpoint(host, port), signal)) ?? {};
  if (version === undefined || isAtLeast(version, syncVersionMin)) return [];
  const next = `use nats-server ${syncVersionMin} or newer: ${natsUpgradeAdvice}`;
  return [unflushed(`${server} has version ${version}, which lacks sync_interval: always`, next)];
}

/** Checks the first of the files that configures a store. */
function checkFile(files: readonly string[]): CheckResult[] {
  const found = files
    .map((file) => ({ file, text: readOrNothing(file) ?? "" }))
    .find(({ text }) => storeDirectoryIn(text) !== "");
  if (found === undefined || hasSyncSetting(found.text)) return [];
  const next =
    "put that setting into the block jetstream, and restart nats-server at once. " +
    "If the file has no sync_interval, a restart of baton-nats adds it";
  return [unflushed(`the server of this host lacks sync_interval: always in ${found.file}`, next)];
}

function unflushed(cause: string, next: string): CheckResult {
  return { name: "nats sync", state: "limited", found: `${cause}, so a power cut can lose confirmed writes`, next };
}
