/** `baton join`: adds this host to a secure cluster. */

import { writeFileSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import type { controlRole } from "../../../src/cluster/authority/control-token.ts";
import { type IdentityContent, writeSecretFile } from "../../../src/cluster/authority/identity.ts";
import { type NodeRole, nodeRoles } from "../../../src/cluster/authority/role.ts";
import { parseToken, type Token } from "../../../src/cluster/authority/token.ts";
import { trustOf } from "../../../src/cluster/rpc/client/identity-keeper.ts";
import { type JoinAnswer, join as joinCluster } from "../../../src/cluster/rpc/client/join-client.ts";
import { causeOf, fromServiceError, isServiceError, isUnreachable } from "../../../src/cluster/rpc/codec/errors.ts";
import type { Cause } from "../../../src/core/api/cause.ts";
import type { DetailedError, ErrorCode } from "../../../src/core/api/error.ts";
import { ports } from "../../../src/core/api/ports.ts";
import {
  formatPrefix,
  type Prefix,
  parseIpAddress,
  parsePrefix,
  prefixContains,
} from "../../../src/core/flow/address.ts";
import { formatEndpoint, parseEndpoint } from "../../../src/runtime/endpoint.ts";
import { deviceTowards } from "../config/fabric.ts";
import { type HostFacts, readHostFacts } from "../config/host-facts.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { withinOption } from "./fabric.ts";
import {
  admitNatsServer,
  authorityFileOf,
  checkConfigFile,
  configFile,
  configuredName,
  draftedText,
  type HostFiles,
  isConfigured,
  natsFiles,
  prepareFiles,
  type Started,
  startServices,
  writeService,
} from "./host-files.ts";
import { inheritHosting, writeAgentHosting } from "./hosting.ts";
import { publicDeviceOf } from "./init.ts";
import { beginAttempt, endAttempt } from "./join-attempt.ts";
import { lastingFacts } from "./lasting-facts.ts";
import { expectClusterOfToken } from "./one-cluster.ts";

export interface JoinOptions {
  readonly files: HostFiles;
  /** Endpoint of a coordinator. */
  readonly endpoint: string;
  readonly token: string;
  /** Only this host's addresses within these prefixes count. */
  readonly fabric?: readonly Prefix[] | undefined;
  /** This host runs a NATS server beside the coordinator. */
  readonly hasNats: boolean;
  /** Whether this instance hosts shards. Default: as the cluster does. */
  readonly hosting?: boolean | undefined;
  readonly nowMs: number;
  readonly signal: AbortSignal;
}

export interface JoinedHost {
  readonly role: NodeRole | typeof controlRole;
  readonly name: string;
  readonly cluster: string;
  readonly started: Started;
}

type Settings = NonNullable<JoinAnswer["settings"]>;

/** What a token has given one service. */
export interface Admitted {
  readonly answer: JoinAnswer;
  readonly settings: Settings;
  readonly identity: IdentityContent;
}

export async function joinHost(options: JoinOptions): Promise<JoinedHost> {
  const { files, hasNats } = options;
  const token = checkedToken(options.token, hasNats);
  const { role } = token;
  checkHostingOption(options, role);
  await expectClusterOfToken(options, token, [role]);
  checkName(files, role, token.name, token.name, role);
  prepareFiles(files);
  return await setUp(options, role, await admit(options, token));
}

/** Writes the files of the service, and starts it. */
export async function setUp(options: JoinOptions, role: NodeRole, admitted: Admitted): Promise<JoinedHost> {
  const { files, hasNats, nowMs } = options;
  const { answer, identity } = admitted;
  const added = role === "coordinator" ? { authority: await writeAuthority(files, answer, hasNats, nowMs) } : {};
  const configuration = isConfigured(files, role)
    ? { draft: "", settings: {} }
    : configurationOf(role, admitted, options);
  writeService(files, role, { identity, ...configuration, added });
  if (options.hosting !== undefined) writeAgentHosting(files, options.hosting);
  // A tracker that joins without a coordinator is meant to hold shards.
  else if (admitted.settings.hosting && role !== "tracker") inheritHosting(files, role);
  const command = `baton ${role} --config ${configFile(files, role)}`;
  const started = startServices(files, { [role]: command });
  endAttempt(files, role);
  return { role, name: answer.name, cluster: answer.cluster, started };
}

export function checkHostingOption({ hosting }: JoinOptions, role: JoinedHost["role"]): void {
  if (hosting === undefined || role === "agent") return;
  throw new CommandFailed(
    exitCodes.wrongUsage,
    `${hosting ? "--hosting" : "--no-hosting"} is for instances, and the token has the role ${role}`,
  );
}

export class JoinRefused extends CommandFailed {
  readonly code: ErrorCode;
  readonly errorCause: Cause | undefined;

  constructor(
    { code, message, cause }: Pick<DetailedError, "code" | "message"> & { readonly cause?: Cause | undefined },
    next?: string,
  ) {
    super(code === "ACCESS_DENIED" ? exitCodes.refused : exitCodes.failed, message, next);
    this.code = code;
    this.errorCause = cause;
  }
}

/** Uses the token up. Until `endAttempt`, this host can repeat the call. */
export async function admit({ files, fabric, endpoint, nowMs, signal }: JoinOptions, token: Token): Promise<Admitted> {
  if (fabric !== undefined) withinOption(lastingFacts(files, fabric.map(formatPrefix)), fabric);
  const { role } = token;
  const { keys, retrySecret } = beginAttempt(files, token);
  const { key, publicKey, natsSeed, natsKey } = keys;
  const request = { publicKey, natsKey, retrySecret, nowMs: BigInt(nowMs) };
  const answer = await joinCluster(endpoint, token, request, signal).catch((error: unknown) => {
    if (!isServiceError(error)) throw error;
    const received = fromServiceError(error);
    if (!isUnreachable(received)) throw new JoinRefused(received);
    throw new JoinRefused(
      { code: received.code, message: `the coordinator at ${endpoint} did not answer: ${causeOf(received)}` },
      "run  baton status  on that host, compare the clocks of both hosts, and run this command again",
    );
  });
  const { settings } = answer;
  if (answer.role !== role || answer.name !== token.name || settings === undefined)
    throw new CommandFailed(
      exitCodes.failed,
      "the coordinator's answer does not match the token",
      "install the same version on both hosts, and use a new token without changing it",
    );
  const identity: IdentityContent = {
    ...{ cluster: answer.cluster, role, name: answer.name, authority: answer.authority },
    ...{ certificate: answer.certificate, key, coordinators: settings.coordinators },
    ...(role !== "gateway" && { natsSeed }),
    trust: trustOf(answer.trust ?? { plainAccepted: false, revoked: [], gossipMode: "", gossipKeys: [] }),
  };
  return { answer, settings, identity };
}

/** Refuses a token that does not suit this host, before it is used up. */
function checkedToken(text: string, hasNats: boolean): Token & { readonly role: NodeRole } {
  const token = parseToken(text);
  const role = nodeRoles.find((known) => known === token?.role);
  if (token === undefined || role === undefined)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      "the token is not complete",
      "copy the whole line that `baton init` or `baton nodes add` printed",
    );
  if (hasNats && role !== "coordinator")
    throw new CommandFailed(
      exitCodes.wrongUsage,
      `--nats is for coordinators, and the token is for the ${role} ${token.name}`,
    );
  return { ...token, role };
}

/** A service that is configured keeps its name. `node`, `nodeRole`: what `baton nodes add` was given. */
export function checkName(files: HostFiles, role: NodeRole, name: string, node: string, nodeRole: string): void {
  checkConfigFile(files, role);
  const configured = configuredName(files, role);
  if (configured === undefined || configured === name) return;
  const suffix = name.slice(node.length);
  throw new CommandFailed(
    exitCodes.failed,
    `the ${role} of this host is called ${configured}, and the token is for ${name}`,
    configured.endsWith(suffix)
      ? `run this line on ${node} instead. To let this host join again, run  baton nodes add ${configured.slice(0, configured.length - suffix.length)} --role ${nodeRole}  and join with that token`
      : `revoke ${configured}, delete ${configFile(files, role)}, and run this command again`,
  );
}

/** Returns the coordinator's setting `authority`. */
export async function writeAuthority(
  files: HostFiles,
  answer: JoinAnswer,
  hasNats: boolean,
  nowMs: number,
): Promise<object> {
  const file = authorityFileOf(files);
  const { cluster, authority: certificate, authorityKey: key, trust } = answer;
  const keys = { cluster, certificate, key, plainAccepted: trust?.plainAccepted ?? false };
  writeSecretFile(file, `${JSON.stringify(keys)}\n`);
  if (!hasNats) return { file };
  const { issueNatsKeys } = await import("../../../src/coordinator/authority/enrolment.ts");
  const { tls, setting } = natsFiles(files);
  const server = await issueNatsKeys(
    keys,
    [...readHostFacts().addresses.map(({ address }) => address), hostname(), ...(answer.settings?.nats ?? [])],
    nowMs,
  );
  writeFileSync(tls.certificateFile, server.certificate);
  writeSecretFile(tls.keyFile, server.key);
  admitNatsServer(files, tls.keyFile);
  return { file, ...setting };
}

/** This host's network, reduced to its addresses in the fabric, and the first of them. The device towards the coordinator wins. */
export function fabricFacts(
  { files, endpoint, fabric: named }: JoinOptions,
  { fabric }: Settings,
): { facts: HostFacts; address: string } {
  const facts = lastingFacts(files, [...fabric, ...(named ?? []).map(formatPrefix)]);
  const networks = fabric.flatMap((text) => parsePrefix(text) ?? []);
  const { addresses } = named === undefined ? facts : withinOption(facts, named);
  const parsed = parseEndpoint(endpoint);
  const coordinator = parsed?.kind === "tcp" ? parseIpAddress(parsed.host) : undefined;
  const towards = coordinator && deviceTowards(facts, coordinator);
  const preferred = (some: HostFacts["addresses"]): HostFacts["addresses"] =>
    some.some(({ device }) => device === towards) ? some.filter(({ device }) => device === towards) : some;
  const own = preferred(
    addresses.filter(({ address }) => networks.some((network) => prefixContains(network, address))),
  );
  const [first] = own;
  if (first === undefined) {
    const wider = [
      ...fabric,
      ...preferred(addresses)
        .slice(0, 1)
        .map(({ network }) => formatPrefix(network)),
    ];
    throw new CommandFailed(
      exitCodes.failed,
      `this host has no address within the fabric ${fabric.join(", ")}`,
      `run  baton init --fabric ${wider.join(",")}  on each control host, and join with a new token`,
    );
  }
  return {
    facts: { ...facts, addresses: own, defaultDevice: publicDeviceOf(facts, first.device) },
    address: first.address,
  };
}

/** The configuration that `baton config` drafts, with the endpoints that the coordinator has named. */
export function configurationOf(
  role: NodeRole,
  { answer, settings }: Admitted,
  options: JoinOptions,
): { draft: string; settings: object } {
  const { files } = options;
  const { coordinators, trackers, nats, seeds, fabric, publicPrefixes, shards } = settings;
  const { facts, address } = fabricFacts(options, settings);
  const draft = draftedText(role, facts, {
    name: answer.name,
    publicPrefixes: publicPrefixes.flatMap((text) => parsePrefix(text) ?? []),
  });
  const bus = { nats: { servers: nats } };
  const gossip = (port: number): object => ({ gossip: { listen: formatEndpoint(address, port), seeds } });
  const byRole: Record<NodeRole, object> = {
    agent: { coordinators, trackers, ...bus, shards },
    gateway: { coordinators },
    tracker: { ...bus, ...gossip(ports.trackerGossip), shards },
    coordinator: {
      listen: [formatEndpoint(address, ports.coordinator), `unix:${join(files.run, "coordinator.sock")}`],
      ...{ trackers, ...bus, ...gossip(ports.gossip), fabric, shards },
    },
  };
  return { draft, settings: byRole[role] };
}
