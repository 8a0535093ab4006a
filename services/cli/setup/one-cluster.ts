/**
 * Keeps a host in one cluster (SPEC A16). `baton init`, `baton join` and `baton restore` ask here before they change anything.
 * On a host of two clusters, commands would ask the coordinator of one while the agent obeys the other.
 */
import { X509Certificate } from "node:crypto";
import { existsSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { Identity, type IdentityContent } from "../../../src/cluster/authority/identity.ts";
import { type NodeRole, nodeRoles } from "../../../src/cluster/authority/role.ts";
import { serverNames } from "../../../src/cluster/authority/server-names.ts";
import { authorityHash, type Token } from "../../../src/cluster/authority/token.ts";
import { parseAuthorities } from "../../../src/cluster/authority/trusted-authorities.ts";
import { meetCoordinator } from "../../../src/cluster/rpc/client/join-client.ts";
import { hostNameOf } from "../../../src/core/api/control-host.ts";
import { parseIpAddress } from "../../../src/core/flow/address.ts";
import { listed } from "../../../src/core/status/words.ts";
import { systemFiles } from "../../../src/runtime/host-paths.ts";
import { type ServiceSettings, settingsOf } from "../../../src/runtime/host-settings.ts";
import { readHostFacts } from "../config/host-facts.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { authorityFileOf, configFile, type HostFiles, isConfigured } from "./host-files.ts";
import { natsConfFile } from "./nats-server.ts";

/** A service of this host that is configured for a cluster. */
interface Member {
  readonly role: NodeRole;
  readonly settings: ServiceSettings;
  /** Absent in a cluster without certificates. */
  readonly identity: IdentityContent | undefined;
}

/** These services have rules in the kernel, and take their orders from the coordinators that their configuration names. */
const forwarding: readonly NodeRole[] = ["agent", "gateway"];

/** Before `baton init`. */
export function expectNoCluster(files: HostFiles): void {
  const members = membersOf(files);
  const authorityFile = authorityFileOf(files);
  if (existsSync(authorityFile))
    throw new CommandFailed(
      exitCodes.refused,
      `this host has a CA already: ${authorityFile}`,
      "add hosts with  baton nodes add NAME --role ROLE" +
        (members.length > 0 ? `\nTo leave this cluster instead:\n${leavingSteps(files, members)}` : ""),
    );
  const coordinator = members.find(({ role }) => role === "coordinator");
  // The CA is written last, so this coordinator is from an interrupted `baton init`.
  const unfinished =
    coordinator?.settings.authority?.file === authorityFile ? coordinator.identity?.cluster : undefined;
  const isOther = (member: Member): boolean =>
    member.identity === undefined
      ? coordinator === undefined && namesOnlyOtherHosts(member)
      : member.identity.cluster !== unfinished;
  refuse(files, members.filter(isOther));
}

/**
 * Before `baton join`. It sends the coordinator no secret. A service without a certificate passes, because nothing shows which
 * cluster it belongs to.
 */
export async function expectClusterOfToken(
  { files, endpoint }: { readonly files: HostFiles; readonly endpoint: string },
  token: Token,
  joining: readonly NodeRole[],
): Promise<void> {
  const doubtful = membersOf(files).filter(
    (member) =>
      member.identity !== undefined &&
      !knowsAuthority(member.identity, token.authority) &&
      !isRedirected(member, endpoint),
  );
  if (doubtful.length === 0) return;
  // The cluster may have replaced its CA while this host was off.
  const { cluster } = await meetCoordinator(endpoint, token);
  const others = doubtful.filter(({ identity }) => identity?.cluster !== cluster);
  const isSurvivor = others.every(({ role }) => forwarding.includes(role) && joining.includes(role));
  refuse(files, others, `, and the token is for the cluster ${cluster}`, isSurvivor ? survivorAdvice : "");
}

/** Before `baton restore`. `kept`: the services of this host that the restore leaves as they are. */
export function expectClusterOfBackup(files: HostFiles, cluster: string, kept: readonly NodeRole[]): void {
  const isOther = ({ role, identity }: Member): boolean =>
    kept.includes(role) && identity !== undefined && identity.cluster !== cluster;
  refuse(files, membersOf(files).filter(isOther), `, and the backup is of the cluster ${cluster}`);
}

const survivorAdvice =
  '\nIf that cluster has lost all its control hosts, keep this host\'s connections instead: see "Without a backup" in docs/runbook.md';

function membersOf(files: HostFiles): readonly Member[] {
  return nodeRoles.flatMap((role) => {
    if (!isConfigured(files, role)) return [];
    const settings = settingsOf(configFile(files, role));
    return { role, settings, identity: identityIn(settings.identity) };
  });
}

/** A service whose identity is lost or damaged gets a new one by joining again. */
function identityIn(file: string | undefined): IdentityContent | undefined {
  try {
    return file ? Identity.read(file).content : undefined;
  } catch {
    return undefined;
  }
}

function knowsAuthority({ authority }: IdentityContent, hash: string): boolean {
  return parseAuthorities(authority).trusted.some((pem) => authorityHash(new X509Certificate(pem).raw) === hash);
}

/** The operator has pointed the service at the new cluster's coordinator, as the runbook says for a cluster without a backup. */
function isRedirected({ role, settings: { coordinators = [] } }: Member, endpoint: string): boolean {
  return forwarding.includes(role) && coordinators.includes(endpoint);
}

/** A host name may stand for this host. */
function namesOnlyOtherHosts({ settings: { coordinators = [] } }: Member): boolean {
  const own = ["127.0.0.1", "::1", ...readHostFacts().addresses.map(({ address }) => address)];
  const isOther = (endpoint: string): boolean => {
    const address = parseIpAddress(serverNames([endpoint])[0] ?? "");
    return address !== undefined && !own.includes(address);
  };
  return coordinators.length > 0 && coordinators.every(isOther);
}

function refuse(files: HostFiles, others: readonly Member[], contrast = "", advice = ""): void {
  if (others.length === 0) return;
  const clusters = others.map(({ identity }) =>
    identity === undefined ? "a cluster without certificates" : `the cluster ${identity.cluster}`,
  );
  const roles = listed(others.map(({ role }) => role));
  throw new CommandFailed(
    exitCodes.refused,
    `this host belongs to ${listed([...new Set(clusters)])} with its ${roles}${contrast}. A host can be in only one cluster`,
    `leave that cluster, and then run this command again:\n${leavingSteps(files, others)}${advice}`,
  );
}

/** Each command has a line of its own, so that the operator can paste them. */
function leavingSteps(files: HostFiles, members: readonly Member[]): string {
  const roles = members.map(({ role }) => role);
  const agent = members.find(({ role }) => role === "agent");
  const hasNats = roles.includes("coordinator") && existsSync(natsConfFile(files));
  const names = [...new Set(members.map(({ settings }) => hostNameOf(settings.name ?? "NAME")))];
  const removals = names.map((name) => `baton nodes remove ${name}${agent && hasNats ? " --with-agent" : ""}`);
  const withRules = roles.filter((role) => forwarding.includes(role));
  const services = [...roles, ...withRules.map((role) => `${role}-gate`), ...(hasNats ? ["nats"] : [])];
  const commands = [
    ...(files === systemFiles ? [`systemctl disable --now ${services.map((one) => `baton-${one}`).join(" ")}`] : []),
    ...withRules.map((role) => `baton ${role} --cleanup --config ${shellWord(configFile(files, role))}`),
    `rm -rf ${filesOfMembers(files, members, hasNats).map(shellWord).join(" ")}`,
  ];
  return [
    `1. If other hosts stay in that cluster, ${agent ? "drain this host, and " : ""}run there:  ${removals.join("; ")}`,
    `2. ${files === systemFiles ? "Run" : `Stop the ${listed([...roles, ...(hasNats ? ["NATS server"] : [])])}, and run`} these commands here. They delete this host's data of that cluster:`,
    ...commands.map((command) => `     ${command}`),
    ...(agent?.settings.floating?.length
      ? ["3. Set up this host's floating addresses again:  baton floating init"]
      : []),
  ].join("\n");
}

/** What the NATS server of a control host has beside the configurations. */
const natsFileNames = /^(authority\.pem|nats(-users|-accounts|-route|-route-peers)?\.(conf|pem|key))$/;
/** What a coordinator has beside its identity. */
const authorityPrefixes = ["authority.", "control.json", "saved-store"];

/** Only baton's own names in its own directories, so that the operator's scripts and backups stay. */
function filesOfMembers(files: HostFiles, members: readonly Member[], hasNats: boolean): readonly string[] {
  const roles = members.map(({ role }) => role);
  const identities = dirname(authorityFileOf(files));
  const prefixes = [...roles.map((role) => `${role}.`), ...(roles.includes("coordinator") ? authorityPrefixes : [])];
  return [
    ...roles.map((role) => configFile(files, role)),
    ...(hasNats ? pathsIn(files.configuration, (name) => natsFileNames.test(name)) : []),
    ...[...roles, ...(hasNats ? ["nats"] : [])].map((name) => join(files.state, name)),
    ...(membersOf(files).length === members.length
      ? [identities]
      : pathsIn(identities, (name) => prefixes.some((prefix) => name.startsWith(prefix)))),
  ];
}

/** Empty if this user can't read the directory. */
function pathsIn(directory: string, isWanted: (name: string) => boolean): readonly string[] {
  try {
    return readdirSync(directory).flatMap((name) => (isWanted(name) ? join(directory, name) : []));
  } catch {
    return [];
  }
}

function shellWord(text: string): string {
  return /^[\w./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
