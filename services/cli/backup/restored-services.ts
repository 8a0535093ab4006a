/** The configurations of a backup's services for the host that restores it. Pure. */
import { join } from "node:path";
import type { Document } from "yaml";
import type { NodeRole } from "../../../src/cluster/authority/role.ts";
import { configText, parseConfigText } from "../../../src/runtime/config-file.ts";
import { formatEndpoint } from "../../../src/runtime/endpoint.ts";
import { authorityFileOf, directoriesOf, type HostFiles, natsFiles } from "../setup/host-files.ts";
import type { SavedHost } from "./archive.ts";
import { type HostMove, moveEndpoints, movePaths } from "./relocate.ts";

export interface NewHost {
  readonly files: HostFiles;
  readonly move: HostMove;
  /** Names of all network devices. */
  readonly devices: readonly string[];
  readonly fabricDevice: string;
  /** Undefined: the host has no device that leads to the clients. */
  readonly publicDevice: string | undefined;
}

export interface RestoredService {
  readonly role: NodeRole;
  readonly configuration: string;
}

export function identityFile(files: HostFiles, role: NodeRole): string {
  return join(files.state, "identity", `${role}.json`);
}

/** A gateway is left out if the host lacks its second device. */
export function restoredServices(saved: SavedHost, host: NewHost): readonly RestoredService[] {
  const { files, move } = host;
  return saved.services.flatMap(({ role, configuration, identity }) => {
    const document = parseConfigText(configuration);
    moveEndpoints(document, move);
    movePaths(document, saved.files, files);
    for (const [key, value] of Object.entries(directoriesOf(files, role))) document.set(key, value);
    if (identity !== undefined) document.set("identity", identityFile(files, role));
    if (document.has("authority"))
      for (const [key, value] of Object.entries(authorityOf(saved, files))) document.setIn(["authority", key], value);
    if (saved.nats === undefined && document.has("authority")) document.deleteIn(["authority", "natsUsersFile"]);
    if (saved.nats !== undefined) useSingleServer(document, formatEndpoint(move.to, saved.nats.port));
    if (role === "gateway" && !fitDevices(document, host)) return [];
    return [{ role, configuration: configText(document) }];
  });
}

function authorityOf({ nats }: SavedHost, files: HostFiles): Readonly<Record<string, string>> {
  return { file: authorityFileOf(files), ...(nats && natsFiles(files).setting) };
}

function useSingleServer(document: Document, server: string): void {
  if (document.has("nats")) document.setIn(["nats", "servers"], document.createNode([server], { flow: true }));
  for (const section of ["store", "stream"])
    if (document.hasIn([section, "replicas"])) document.setIn([section, "replicas"], 1);
}

/** Returns false if the host can't be a gateway. */
function fitDevices(document: Document, { devices, fabricDevice, publicDevice }: NewHost): boolean {
  const named = String(document.get("publicDevice"));
  const outer = named !== fabricDevice && devices.includes(named) ? named : publicDevice;
  document.set("fabricDevice", fabricDevice);
  document.set("publicDevice", outer);
  return outer !== undefined;
}
