/** Decides whether this host may restore a backup, and at which address. Changes nothing. */
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import type { IdentityContent } from "../../../src/cluster/authority/identity.ts";
import type { NodeRole } from "../../../src/cluster/authority/role.ts";
import { formatPrefix, type Prefix, parseIpAddress, prefixContains } from "../../../src/core/flow/address.ts";
import type { HostAddress, HostFacts } from "../config/host-facts.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { authorityFileOf, configFile, type HostFiles } from "../setup/host-files.ts";
import { natsConfFile } from "../setup/nats-server.ts";
import type { SavedHost } from "./archive.ts";
import { askCoordinator } from "./connect.ts";
import { identityFile } from "./restored-services.ts";
import { forwardingRoles } from "./saved-nodes.ts";

/** Exists from the first change of a restore until the services are started. It gets the backup's id with the store. */
export function markerFile(files: HostFiles): string {
  return join(files.state, "restore-unfinished");
}

/** Says that the service's files come from a restore that has not finished. */
export function serviceMarkerFile(files: HostFiles, role: NodeRole): string {
  return `${markerFile(files)}.${role}`;
}

/** The agent and the gateway that this host had before the restore. */
export function ownNodes(files: HostFiles): readonly NodeRole[] {
  return forwardingRoles.filter(
    (role) => existsSync(configFile(files, role)) && !existsSync(serviceMarkerFile(files, role)),
  );
}

/**
 * `written`: an earlier attempt has written everything from this backup, and has not started the services. The coordinator's
 * configuration is written last, so without it an attempt has left nothing that is in use.
 */
export function checkHost(files: HostFiles, saved: SavedHost, id: string): "empty" | "written" {
  const marker = existsSync(markerFile(files)) ? readFileSync(markerFile(files), "utf8") : undefined;
  if (marker !== undefined && !existsSync(configFile(files, "coordinator"))) return "empty";
  if (marker === id) return "written";
  const paths = [
    ...saved.services.flatMap(({ role }) => [
      configFile(files, role),
      identityFile(files, role),
      join(files.state, role),
    ]),
    authorityFileOf(files),
    ...(saved.nats === undefined ? [] : [natsConfFile(files), join(files.state, "nats")]),
  ];
  const used = paths.filter(
    (path) => existsSync(path) && !(statSync(path).isDirectory() && readdirSync(path).length === 0),
  );
  if (used.length === 0) return "empty";
  throw new CommandFailed(
    exitCodes.refused,
    `this host is not empty: it has ${used.join(", ")}`,
    "use another host, or stop baton's services here and move these files away",
  );
}

/** `wanted`: the option --address. Without it: the address of a lost host, or else the host's first one in the fabric. */
export function addressOf(
  { addresses }: HostFacts,
  fabric: readonly Prefix[],
  lost: readonly string[],
  wanted: string | undefined,
): HostAddress {
  const inFabric = addresses.filter(({ address }) => fabric.some((network) => prefixContains(network, address)));
  const same = inFabric.find(({ address }) =>
    wanted === undefined ? lost.includes(address) : address === parseIpAddress(wanted),
  );
  if (same !== undefined) return same;
  const [first] = inFabric;
  if (wanted === undefined && first !== undefined && inFabric.every(({ device }) => device === first.device))
    return first;
  const has = `it has ${addresses.map(({ address, device }) => `${address} (${device})`).join(", ") || "none"}`;
  const where = `within the fabric ${fabric.map(formatPrefix).join(", ")}`;
  if (wanted !== undefined)
    throw new CommandFailed(exitCodes.wrongUsage, `this host does not have the address ${wanted} ${where}`, has);
  throw new CommandFailed(
    exitCodes.wrongUsage,
    `this host has ${first === undefined ? "no address" : "addresses on several interfaces"} ${where}; ${has}`,
    first === undefined ? `give it the address ${lost[0]} of the saved host` : "name one with --address",
  );
}

/**
 * Two control planes would give the same nodes different orders. With `member`, only coordinators of its cluster count.
 * @throws CommandFailed
 */
export async function refuseIfRunning(
  coordinators: readonly string[],
  member: IdentityContent | undefined,
  signal: AbortSignal,
): Promise<void> {
  const answers = await Promise.all(coordinators.map((endpoint) => askCoordinator(endpoint, member, signal)));
  const running = coordinators.filter((_, index) => answers[index]?.ok);
  if (running.length > 0)
    throw new CommandFailed(
      exitCodes.refused,
      `the cluster of this backup still runs: a coordinator answers at ${running.join(", ")}`,
      "stop baton's services there, and run this command again",
    );
}
