/** `baton init`: makes this host the first of a secure cluster. */

import { existsSync, writeFileSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import { parse } from "yaml";
import { z } from "zod";
import { writeSecretFile } from "../../../src/cluster/authority/identity.ts";
import { type NodeRole, nodeRoles } from "../../../src/cluster/authority/role.ts";
import { Enrolment } from "../../../src/coordinator/authority/enrolment.ts";
import { ports } from "../../../src/core/api/ports.ts";
import {
  familyOf,
  type IpAddress,
  isPrivateAddress,
  type Prefix,
  parseIpAddress,
  prefixContains,
} from "../../../src/core/flow/address.ts";
import { readConfigDocument } from "../../../src/runtime/config-file.ts";
import { replaceDurableFile } from "../../../src/runtime/durable-file.ts";
import { formatEndpoint, natsAddress } from "../../../src/runtime/endpoint.ts";
import { withOtherFamily } from "../config/draft.ts";
import { findFabric, isSingleAddress } from "../config/fabric.ts";
import type { HostAddress, HostFacts } from "../config/host-facts.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { changeFabric, checkFabric, withinOption } from "./fabric.ts";
import {
  admitNatsServer,
  authorityFileOf,
  configFile,
  draftedText,
  type HostFiles,
  isConfigured,
  natsFiles,
  prepareFiles,
  type Started,
  startServices,
  writeService,
} from "./host-files.ts";
import { inheritHosting } from "./hosting.ts";
import { lastingFacts } from "./lasting-facts.ts";
import { natsCommand, natsConfFile, natsConfText } from "./nats-server.ts";
import { expectNoCluster } from "./one-cluster.ts";

export interface InitOptions {
  readonly files: HostFiles;
  readonly publicPrefixes: readonly Prefix[];
  /** This host's address in the fabric. */
  readonly address: string | undefined;
  /** Default: from this host's addresses and routes. */
  readonly fabric?: readonly Prefix[] | undefined;
  /** This host is also a gateway. */
  readonly gateway: boolean;
  /** This host is also an instance. */
  readonly agent: boolean;
  /** The instances host the shards. */
  readonly hosting?: boolean;
  /** Further hosts, each with its role. */
  readonly invited: readonly { readonly role: NodeRole; readonly name: string }[];
  readonly tokenLifetimeMs: number;
  readonly nowMs: number;
}

export interface Initialized {
  readonly cluster: string;
  /** Undefined if an existing configuration keeps its own. */
  readonly fabric: readonly Prefix[] | undefined;
  /** Connections without a certificate are accepted, because this cluster ran without them. */
  readonly plainAccepted: boolean;
  /** Present if this host has become an instance. */
  readonly instance?: InstanceAddresses | undefined;
  readonly joins: readonly { readonly name: string; readonly command: string }[];
  readonly started: Started;
}

export interface InstanceAddresses {
  readonly device: string;
  readonly secondaries: readonly IpAddress[];
}

export async function initialize(request: InitOptions): Promise<Initialized> {
  const { files, invited, nowMs } = request;
  const authorityFile = authorityFileOf(files);
  expectNoCluster(files);
  prepareFiles(files);
  const plainAccepted = isConfigured(files, "coordinator");
  const plan = plainAccepted ? planExisting(files) : planNew(request);
  if (plainAccepted && request.fabric !== undefined) changeFabric(files, request.fabric);
  const cluster = `baton-${nowMs.toString(36)}`;
  const { endpoint, fabric = request.fabric } = plan;
  const enrolment = await Enrolment.begin({ cluster, plainAccepted, coordinators: [endpoint], nowMs });
  const joins = invited.map(({ role, name }) => ({
    name,
    command: `baton join ${endpoint} ${enrolment.invite({ role, name }, request.tokenLifetimeMs)}`,
  }));
  const authority = { authority: { file: authorityFile, ...natsFiles(files).setting } };
  const serverPlaces: Partial<Record<NodeRole, string[]>> = {
    coordinator: [endpoint, hostname()],
    tracker: [endpoint],
  };
  for (const { role, name, draft, settings } of plan.services) {
    const identity = await enrolment.enrol({ role, name }, serverPlaces[role] ?? []);
    writeService(files, role, { identity, draft, settings, ...(role === "coordinator" && { added: authority }) });
    // A tracker of the agent would leave the separate one on the same host without a shard.
    const isBesideTracker = role === "agent" && plan.services.some((each) => each.role === "tracker");
    if (request.hosting && !isBesideTracker) inheritHosting(files, role);
  }
  await writeNats(files, enrolment, plan);
  writeSecretFile(`${authorityFile}.records`, `${JSON.stringify(enrolment.records)}\n`);
  writeSecretFile(authorityFile, `${JSON.stringify(enrolment.keys)}\n`);
  const nats = plainAccepted ? {} : { nats: natsCommand(files) };
  const roles = plan.services.map(({ role }) => role);
  const own = Object.fromEntries(roles.map((role) => [role, `baton ${role} --config ${configFile(files, role)}`]));
  const started = startServices(files, { ...nats, ...own });
  return { cluster, fabric, plainAccepted, instance: plan.instance, joins, started };
}

interface Plan {
  /** Of the coordinator. */
  readonly endpoint: string;
  readonly fabric?: readonly Prefix[];
  readonly natsAddress: string;
  /** Absent if this host's nats-server is configured. */
  readonly natsDraft?: string;
  readonly services: readonly PlannedService[];
  readonly instance?: InstanceAddresses;
}

interface PlannedService {
  readonly role: NodeRole;
  readonly name: string;
  readonly draft: string;
  readonly settings: object;
}

function planNew({ files, publicPrefixes, address, fabric: named, gateway, agent, invited }: InitOptions): Plan {
  if (publicPrefixes.length === 0 && (gateway || invited.some(({ role }) => role === "gateway")))
    throw new CommandFailed(
      exitCodes.wrongUsage,
      "gateways need the prefixes of the public addresses",
      "name them, as in  baton init 203.0.113.0/24",
    );
  const networks = [...publicPrefixes, ...(named ?? [])].map((prefix) => prefix.address);
  const facts = lastingFacts(files, networks, address);
  const own = ownAddress(named && address === undefined ? withinOption(facts, named) : facts, address);
  if (named !== undefined) withinOption({ ...facts, addresses: [own] }, named);
  const fabric = named ?? findFabric(facts, withOtherFamily(facts, own), publicPrefixes);
  checkFabric(fabric, named === undefined ? [] : publicPrefixes);
  if (named === undefined && invited.length > 0 && fabric.every(isSingleAddress))
    throw new CommandFailed(
      exitCodes.wrongUsage,
      `neither ${own.address} nor the routes of ${own.device} show the network of the other hosts`,
      "name the networks or addresses of all hosts with --fabric",
    );
  const publicDevice = publicDeviceOf(facts, own.device);
  if (gateway && publicDevice === undefined)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      "a gateway needs an interface towards the clients besides the one to the fabric",
      "leave --gateway out, and let another host join with the role gateway",
    );
  const known: HostFacts = { ...facts, addresses: withOtherFamily(facts, own), defaultDevice: publicDevice };
  const secondaries = secondariesOf(facts, own, fabric);
  const ofAgent: HostFacts = { ...known, addresses: [...known.addresses, ...secondaries] };
  const endpoint = formatEndpoint(own.address, ports.coordinator);
  const roles = [
    "coordinator",
    "tracker",
    ...(["gateway", "agent"] as const).filter((role) => ({ gateway, agent })[role]),
  ] as const;
  const services = roles.map((role) => {
    const draft = draftedText(role, role === "agent" ? ofAgent : known, { publicPrefixes, fabric });
    const listen = [endpoint, `unix:${join(files.run, "coordinator.sock")}`];
    return {
      role,
      name: nameIn(draft),
      draft,
      settings: role === "coordinator" ? { listen, connectionEvents: true } : {},
    };
  });
  const instance = agent && { instance: { device: own.device, secondaries: secondaries.map((each) => each.address) } };
  return {
    endpoint,
    fabric,
    natsAddress: own.address,
    natsDraft: draftedText("nats", known, {}),
    services,
    ...instance,
  };
}

/** The other addresses of the device that are like `own`, and within the fabric. */
function secondariesOf({ addresses }: HostFacts, own: HostAddress, fabric: readonly Prefix[]): HostAddress[] {
  return addresses.filter(
    ({ address, device }) =>
      device === own.device &&
      address !== own.address &&
      familyOf(address) === familyOf(own.address) &&
      isPrivateAddress(address) === isPrivateAddress(own.address) &&
      fabric.some((prefix) => prefixContains(prefix, address)),
  );
}

function nameIn(draft: string): string {
  return existingSchema.parse(parse(draft)).name;
}

/** Without `wanted`: the only address that is not on the device of the default route, or else the only one. */
function ownAddress({ addresses, defaultDevice }: HostFacts, wanted: string | undefined): HostAddress {
  const inner = addresses.filter(({ device }) => device !== defaultDevice);
  const usual = inner.length > 0 ? inner : addresses;
  const candidates =
    wanted === undefined ? usual : addresses.filter(({ address }) => address === parseIpAddress(wanted));
  const [found, ...others] = candidates;
  const known = addresses.map(({ address, device }) => `${address} (${device})`).join(", ") || "none";
  if (found === undefined)
    throw new CommandFailed(exitCodes.wrongUsage, `this host does not have the address ${wanted}`, `it has ${known}`);
  if (others.every(({ device }) => device === found.device)) return found;
  throw new CommandFailed(
    exitCodes.wrongUsage,
    "it is not clear which address the other hosts reach",
    `name it with --address; this host has ${known}`,
  );
}

/** The device of the default route, or else the only other one. */
export function publicDeviceOf({ addresses, defaultDevice }: HostFacts, fabricDevice: string): string | undefined {
  if (defaultDevice !== undefined && defaultDevice !== fabricDevice) return defaultDevice;
  const others = new Set(addresses.flatMap(({ device }) => (device === fabricDevice ? [] : [device])));
  return others.size === 1 ? [...others][0] : undefined;
}

const existingSchema = z.looseObject({
  name: z.string(),
  listen: z.array(z.string()).optional(),
  advertise: z.string().optional(),
  nats: z.looseObject({ servers: z.array(z.string()) }).optional(),
});

/** The services of this host keep their names and settings. */
function planExisting(files: HostFiles): Plan {
  const found = nodeRoles.flatMap((role) => {
    if (!isConfigured(files, role)) return [];
    const file = configFile(files, role);
    const parsed = existingSchema.safeParse(readConfigDocument(file).toJS());
    if (parsed.success) return [{ role, ...parsed.data }];
    throw new CommandFailed(exitCodes.failed, `${file} can't be read`, `check it with  baton ${role} --print-config`);
  });
  const coordinator = found.find(({ role }) => role === "coordinator");
  const endpoints = [coordinator?.advertise, ...(coordinator?.listen ?? [])];
  const endpoint = endpoints.find((text) => text?.startsWith("unix:") === false);
  if (endpoint === undefined)
    throw new CommandFailed(
      exitCodes.failed,
      "the coordinator of this host listens on no TCP port, so no other host could join",
      "add one to `listen` in its configuration",
    );
  const [nats = ""] = coordinator?.nats?.servers ?? [];
  return {
    endpoint,
    natsAddress: natsAddress(nats).host,
    services: found.map(({ role, name }) => ({ role, name, draft: "", settings: {} })),
  };
}

async function writeNats(
  files: HostFiles,
  enrolment: Enrolment,
  { natsAddress: address, natsDraft }: Plan,
): Promise<void> {
  const { tls, setting } = natsFiles(files);
  const { certificate, key } = await enrolment.natsServer([address, hostname()]);
  writeFileSync(tls.certificateFile, certificate);
  writeSecretFile(tls.keyFile, key);
  writeFileSync(setting.natsUsersFile, enrolment.natsConfiguration(tls));
  if (natsDraft === undefined) admitNatsServer(files, tls.keyFile);
  else if (!existsSync(natsConfFile(files))) replaceDurableFile(natsConfFile(files), natsConfText(files, natsDraft));
}
