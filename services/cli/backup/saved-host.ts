/** Reads what a backup needs from the files of a coordinator's host. */

import { lookup } from "node:dns/promises";
import { existsSync, readFileSync } from "node:fs";
import { hostname, networkInterfaces } from "node:os";
import { readSecretFile } from "../../../src/cluster/authority/identity.ts";
import { nodeRoles } from "../../../src/cluster/authority/role.ts";
import { serverNames } from "../../../src/cluster/authority/server-names.ts";
import { type CoordinatorConfig, coordinatorConfigSchema } from "../../../src/coordinator/config.ts";
import { clientPortIn } from "../../../src/coordinator/control-hosts/nats-conf.ts";
import { type IpAddress, parseIpAddress, prefixContains } from "../../../src/core/flow/address.ts";
import { parseConfig } from "../../../src/runtime/config.ts";
import { configText, parseConfigText, readConfigDocument, readConfigText } from "../../../src/runtime/config-file.ts";
import { natsAddress } from "../../../src/runtime/endpoint.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { configFile, type HostFiles, isConfigured, natsFiles } from "../setup/host-files.ts";
import { natsConfFile } from "../setup/nats-server.ts";
import type { SavedHost } from "./archive.ts";

export async function readHost(files: HostFiles): Promise<SavedHost> {
  const services = nodeRoles
    .filter((role) => isConfigured(files, role))
    .map((role) => {
      const configuration = readConfigText(configFile(files, role));
      const file: unknown = readConfigDocument(configFile(files, role)).toJS()?.identity;
      return { role, configuration, ...(typeof file === "string" && { identity: readSecretFile(file, "identity") }) };
    });
  const config = coordinatorOf({ services, files });
  const addresses = localAddresses();
  const named = serverNames([config.advertise ?? "unix:", ...config.listen]);
  const inFabric = addresses.filter((address) => config.fabric.some((network) => prefixContains(network, address)));
  const address = named.find((name) => inFabric.some((own) => own === name)) ?? inFabric[0] ?? "";
  const authority = config.authority && {
    keys: readSecretFile(config.authority.file, "authority.file"),
    records: JSON.parse(textOf(`${config.authority.file}.records`) ?? "{}") as Record<string, string>,
  };
  return { name: hostname(), address, files, services, authority, nats: await natsOf(files, config) };
}

/** Throws CommandFailed if the host has no valid configuration of a coordinator. */
export function coordinatorOf({ services, files }: Pick<SavedHost, "services" | "files">): CoordinatorConfig {
  const file = configFile(files, "coordinator");
  const text = services.find(({ role }) => role === "coordinator")?.configuration;
  if (text === undefined)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      `this host has no coordinator: ${file} is missing`,
      "run the command on a coordinator's host, and with --directory if `baton init` had it",
    );
  const loaded = parseConfig(coordinatorConfigSchema, { file, text, env: {} });
  if (loaded.ok) return loaded.value;
  throw new CommandFailed(exitCodes.wrongUsage, loaded.errors.join("\n"));
}

/** Another coordinator may have turned the events on. After a restore, this one must create their stream. */
export function withConnectionEvents(host: SavedHost): SavedHost {
  const services = host.services.map((service) => {
    if (service.role !== "coordinator") return service;
    const document = parseConfigText(service.configuration);
    document.set("connectionEvents", true);
    return { ...service, configuration: configText(document) };
  });
  return { ...host, services };
}

export function localAddresses(): IpAddress[] {
  return Object.values(networkInterfaces()).flatMap((infos = []) =>
    infos.flatMap(({ address }) => parseIpAddress(address) ?? []),
  );
}

async function natsOf(files: HostFiles, { nats }: CoordinatorConfig): Promise<SavedHost["nats"]> {
  const configuration = textOf(natsConfFile(files));
  const areLocal = await Promise.all(nats.servers.map(isLocal));
  const own = nats.servers.find((_, index) => areLocal[index]);
  if (own === undefined && configuration === undefined) return undefined;
  const port = own === undefined ? clientPortIn(configuration ?? "") : natsAddress(own).port;
  return { port, configuration, certificate: textOf(natsFiles(files).tls.certificateFile) };
}

async function isLocal(server: string): Promise<boolean> {
  const [host] = serverNames([server]);
  const found = host === undefined ? [] : await lookup(host, { all: true }).catch(() => []);
  return found.some(({ address }) => localAddresses().some((own) => own === parseIpAddress(address)));
}

function textOf(file: string): string | undefined {
  return existsSync(file) ? readFileSync(file, "utf8") : undefined;
}
