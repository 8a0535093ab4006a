/** The process of an agent in a cluster: loads the configuration, starts the agent's parts in order, and stops them. */

import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { Registry } from "prom-client";
import type { Agent } from "../../src/agent/agent.ts";
import { removeSshTunnels } from "../../src/agent/channels/ssh-tunnels.ts";
import { claimDirectoryIn } from "../../src/agent/claims/claim-file.ts";
import { removeKernelClaims } from "../../src/agent/claims/kernel-claims.ts";
import { takeRequestFolder } from "../../src/agent/claims/take-requests.ts";
import { type AgentConfig, agentConfigSchema, agentStateFile } from "../../src/agent/config.ts";
import { runFileIn } from "../../src/agent/connections/run-file.ts";
import { flowEventMetrics } from "../../src/agent/flows/flow-events.ts";
import { hostFileIn } from "../../src/agent/host-file.ts";
import { hostedPlaces, hostedPorts, planHosting } from "../../src/agent/hosting/config.ts";
import { Hosting } from "../../src/agent/hosting/hosting.ts";
import { ControlPeers } from "../../src/agent/kernel/control-peers.ts";
import { KernelState } from "../../src/agent/kernel/kernel-state.ts";
import { chooseMarkMask, lowMarksFile } from "../../src/agent/kernel/mark-choice.ts";
import { loadWireguardKeys } from "../../src/agent/kernel/wireguard-key.ts";
import { adoptIdentity, identityTroubles, keepIdentity } from "../../src/cluster/rpc/client/identity-keeper.ts";
import type { NodeClient } from "../../src/cluster/rpc/client/node-client.ts";
import { receiptFileIn } from "../../src/cluster/rpc/client/receipt-file.ts";
import { liveEndpoints } from "../../src/cluster/rpc/known-endpoints.ts";
import { AddressStateFiles } from "../../src/floating/address-state.ts";
import { removeFloating } from "../../src/floating/removal.ts";
import { configFileSource } from "../../src/floating/sources/config-file.ts";
import { formatMark, markLayout } from "../../src/host/dataplane/nft/mark.ts";
import { claimHost, explainKernelError, rewritingObstacle } from "../../src/host/kernel/host-claim.ts";
import { findMarkConflict } from "../../src/host/kernel/marks-in-use.ts";
import { Nftables } from "../../src/host/kernel/nftables/nftables.ts";
import { openRouteSocket } from "../../src/host/kernel/routing/rtnetlink.ts";
import { isTakenByUser, openOptionalPort } from "../../src/host/kernel/sockets/optional-port.ts";
import { notifyReady } from "../../src/host/kernel/systemd-notify.ts";
import { answerRehearsals } from "../../src/host/rehearsal/responder.ts";
import { serveAdmin } from "../../src/runtime/admin.ts";
import { removeBootFile } from "../../src/runtime/boot-file.ts";
import { loadConfig, printConfig } from "../../src/runtime/config.ts";
import { followConfig } from "../../src/runtime/config-follow.ts";
import { probeDisks } from "../../src/runtime/disk-watch.ts";
import { besideIdentity, FileMirror } from "../../src/runtime/file-mirror.ts";
import { onDrainSignal } from "../../src/runtime/lifetime.ts";
import { createLog, type Logger } from "../../src/runtime/log.ts";
import { isAbort } from "../../src/runtime/retry.ts";
import { ServiceError } from "../../src/runtime/service-error.ts";
import { prepareStateDirectory, readStateFile } from "../../src/runtime/state-file.ts";
import { awaitAdmission } from "./admission.ts";
import { assemble, type Parts, stateCodec } from "./assembly.ts";
import { warnBeforeCleanup } from "./cleanup-warnings.ts";
import { ClusterFloating } from "./cluster-floating.ts";
import { floatingMetrics } from "./floating-metrics.ts";
import { hostingMetrics } from "./hosting-metrics.ts";
import { subscribePackets } from "./kernel-events.ts";
import { agentMetrics } from "./metrics.ts";
import { agentFolders } from "./mirrored-folders.ts";
import type { RunOptions } from "./run-options.ts";

export async function run(options: RunOptions): Promise<number> {
  const loaded = loadConfig(agentConfigSchema, options.configFile, process.env);
  if (!loaded.ok) {
    for (const error of loaded.errors) process.stderr.write(`${error}\n`);
    return 2;
  }
  const config = loaded.value;
  if (options.printConfig) {
    process.stdout.write(printConfig(agentConfigSchema, config));
    return 0;
  }
  const log = createLog({ service: "agent", name: config.name, level: config.log.level });
  try {
    await using _claim = await claimHost(`agent ${config.name}`);
    // The agent can still track connections and host shards.
    const obstacle = rewritingObstacle();
    if (obstacle !== undefined) log.error(`remaps will fail: ${obstacle}`);
    // With a saved state, the agent must also start on a read-only disk: its connections wait for the rules.
    const isDiskFaulty = (await probeDisks([config.stateDirectory])) !== undefined;
    if (!isDiskFaulty || !existsSync(agentStateFile(config))) prepareStateDirectory(config.stateDirectory);
    using controlPeers = new ControlPeers(() => controlEndpoints(config));
    const chosen = { ...config, markMask: chooseMarkMask(config) };
    if (chosen.markMask !== config.markMask)
      log.info(
        `using the bits ${formatMark(chosen.markMask)} of packet marks, because other software uses the default ones`,
      );
    using kernel = openKernel(chosen, controlPeers, log);
    if (options.cleanup === true) await cleanUp(config, kernel, log);
    else await serve(chosen, kernel, log, options);
    return 0;
  } catch (error) {
    throw explainKernelError(error);
  }
}

function controlEndpoints({ coordinators, trackers, nats }: AgentConfig): readonly string[] {
  const lists = [
    liveEndpoints("coordinators", coordinators),
    liveEndpoints("trackers", trackers),
    liveEndpoints("nats", nats.servers),
  ];
  return lists.flatMap((list) => list());
}

/** Removes the files last, so that an interrupted clean-up can be repeated. */
async function cleanUp(config: AgentConfig, kernel: KernelState, log: Logger): Promise<void> {
  const saved = await readStateFile(agentStateFile(config), stateCodec).catch(() => undefined);
  warnBeforeCleanup(config, saved?.kind === "found" ? saved.value.state.addresses : []);
  removeSshTunnels(join(config.stateDirectory, "ssh"));
  removeFloating(config, (message) => log.error(message));
  kernel.cleanup();
  removeKernelClaims();
  const files = [
    agentStateFile(config),
    receiptFileIn(config.stateDirectory),
    runFileIn(config.stateDirectory),
    hostFileIn(config.stateDirectory),
    wireguardFile(config),
    lowMarksFile(config),
  ];
  for (const file of files) await rm(file, { force: true });
  removeBootFile(sysctlFile(config));
  await rm(claimDirectoryIn(config.stateDirectory), { recursive: true, force: true });
  new AddressStateFiles(config).remove();
  log.info("removed everything that baton had added to the kernel");
}

function sysctlFile(config: AgentConfig): string {
  return join(config.stateDirectory, "sysctls.json");
}

function wireguardFile(config: AgentConfig): string {
  return join(config.stateDirectory, "wireguard.key");
}

function openKernel(config: AgentConfig, controlPeers: ControlPeers, log: Logger): KernelState {
  const marks = markLayout(config.markMask);
  if (marks === undefined) throw new RangeError(`not a mark mask: ${config.markMask}`);
  return new KernelState({
    marks,
    trackExternalOnly: config.conntrack.scope === "external",
    tracking: config.tracking,
    trackedPorts: config.conntrack.ports,
    hostedPorts: config.hosting.enabled ? hostedPorts(planHosting(config)) : [],
    controlPeers: () => controlPeers.addresses,
    fastPath: config.fastPath,
    verdictMaps: config.verdictMaps,
    sysctlFile: sysctlFile(config),
    wireguardKeys: loadWireguardKeys(wireguardFile(config)),
    onSysctlsLost: (message) => log.error(message),
    onLimited: (message) => log.warn(message),
    onUnguarded: (message) =>
      log.warn(
        { message },
        "this kernel refused the guard table: if another program removes baton's rules, connections may break",
      ),
  });
}

async function serve(
  config: AgentConfig,
  kernel: KernelState,
  log: Logger,
  { configFile, signal }: RunOptions,
): Promise<void> {
  await using resources = new AsyncDisposableStack();
  const failed = new AbortController();
  const ended = AbortSignal.any([signal, failed.signal]);
  // First come the steps that can fail without having changed the host.
  const registry = new Registry();
  let reasons = (): string[] => ["the agent is starting"];
  const { name, rehearsalPort } = config;
  const admin = config.admin && { ...config.admin, ready: () => reasons(), registry };
  if (admin !== undefined) resources.use(await openOptionalPort(admin.listen.port, log, () => serveAdmin(admin)));
  let drain = (): void => log.warn("this agent hosts no tracker: there is nothing to drain");
  onDrainSignal(log, () => drain());
  const onWait = (reason: string): void => {
    reasons = () => [reason];
  };
  if (!(await awaitAdmission({ config, kernel, onWait, log }, signal))) return;
  const { hosting, fault, troubles = [] } = await openMember(config, log, resources);
  kernel.begin();
  const floating = resources.use(new ClusterFloating(config, configFile, log));
  warnOfMarkConflict(config, log);
  const fail = (error: Error): void => failed.abort(error);
  const parts = assemble(
    { config, kernel, log, stateFile: agentStateFile(config), hosting, floating, fail },
    resources,
  );
  await subscribePackets(parts, fail, resources);
  parts.agent.watch(await parts.keeper.load());
  await resume(parts.agent, kernel, agentStateFile(config), log);
  // Fail only now: if the gossip port is taken or the identity can't be used, followed connections must still be forwarded (SPEC H14).
  if (fault !== undefined) throw fault;
  if (rehearsalPort !== undefined)
    resources.use(await openOptionalPort(rehearsalPort, log, () => answerRehearsals(name, rehearsalPort)));
  resources.use(await mirrorFiles(config, log));
  const client = parts.connect();
  flowEventMetrics(registry, parts.flowEvents);
  agentMetrics(registry, { ...parts, connected: () => client.endpoint !== undefined });
  floatingMetrics(floating.agent, registry);
  if (hosting !== undefined) {
    hostingMetrics(registry, hosting);
    hosting.begin(fail);
    drain = () => hosting.drain();
  }
  reasons = () => [...notReady(parts.agent, client), ...parts.agent.troubles, ...(hosting?.troubles() ?? troubles)];
  log.info({ privateAddresses: config.privateAddresses }, "agent started");

  const connectionEvents = parts.flowEvents.connections.run(ended);
  const work = [
    connectionEvents,
    take(parts, client, ended),
    parts.pace.run(parts.agent, ended),
    parts.unknownPackets.run(ended),
    floating.run({ ...parts, report: () => parts.agent.report() }, ended),
    floating.follow(configFileSource(agentConfigSchema, configFile, process.env), ended),
    hosting && followHosting(hosting, configFile, ended),
    floating.ready(ended).then(() => notifyReady(log)),
    keepIdentity({ log, known: () => config.coordinators, places: hostedPlaces(config) }, ended),
  ];
  await Promise.all(work).catch((error: unknown) => {
    if (!isAbort(error, ended)) throw error;
  });
  await connectionEvents;
  if (failed.signal.aborted) throw failed.signal.reason;
  log.info("agent stops; its rules stay in the kernel and keep forwarding");
}

function mirrorFiles({ stateDirectory, identity }: AgentConfig, log: Logger): Promise<FileMirror> {
  const folders = [...agentFolders(stateDirectory), takeRequestFolder(stateDirectory), ...besideIdentity(identity)];
  return FileMirror.open(folders, log);
}

async function followHosting(hosting: Hosting, configFile: string, signal: AbortSignal): Promise<void> {
  for await (const loaded of followConfig(agentConfigSchema, configFile, process.env, signal))
    if (loaded.ok) hosting.setEnabled(loaded.value.hosting.enabled);
}

function warnOfMarkConflict(config: AgentConfig, log: Logger): void {
  using nftables = new Nftables();
  using routes = openRouteSocket();
  const conflict = findMarkConflict(config.markMask, { nftables, routes });
  if (conflict !== undefined)
    log.warn(`packets may be routed wrongly during a remap: ${conflict.found}; ${conflict.next}`);
}

interface OpenedHosting {
  readonly hosting?: Hosting;
  readonly fault?: ServiceError;
  /** Why the agent runs without hosting. */
  readonly troubles?: readonly string[];
}

/** A fault keeps the agent from the cluster, but not from applying its last state. */
async function openMember(config: AgentConfig, log: Logger, resources: AsyncDisposableStack): Promise<OpenedHosting> {
  try {
    adoptIdentity({ file: config.identity, listen: [], log });
    if (!config.hosting.enabled) return {};
    return { hosting: resources.use(await Hosting.open(planHosting(config), log)) };
  } catch (error) {
    if (!(error instanceof ServiceError)) throw error;
    if (!config.hosting.enabled || !isTakenByUser(error, planHosting(config).gossip.listen.port))
      return { fault: error };
    const trouble = `this agent hosts no tracker until it restarts: ${error.message}`;
    log.error(trouble);
    return { troubles: [trouble] };
  }
}

/**
 * Applies the saved state before any coordinator is contacted. If the saved state is damaged, the boot gate stays until
 * the coordinator's next state.
 */
async function resume(agent: Agent, kernel: KernelState, file: string, log: Logger): Promise<void> {
  const content = await readStateFile(file, stateCodec);
  switch (content.kind) {
    case "found":
      return agent.resume(content.value);
    case "missing":
      return kernel.openGate();
    case "damaged":
      return log.error(
        { message: content.message },
        "can't use the saved state: waiting for a coordinator to send the next one",
      );
    default:
      content satisfies never;
  }
}

function notReady(agent: Agent, client: NodeClient<"agent">): string[] {
  return [
    ...identityTroubles(),
    ...(agent.fence === undefined ? ["no state from a coordinator yet"] : []),
    ...(agent.hasRules ? [] : ["another program removed baton's rules from the kernel"]),
    ...(agent.unrestored === undefined ? [] : [`the kernel lacks what baton needs: ${agent.unrestored}`]),
    ...agent.interruptions,
    ...(agent.unkept
      ? ["the current state is not saved to disk: after a reboot this host would apply an older one"]
      : []),
    ...(client.endpoint === undefined ? ["no connection to a coordinator"] : []),
  ];
}

async function take({ agent, pace }: Parts, client: NodeClient<"agent">, signal: AbortSignal): Promise<void> {
  for await (const desired of client.states(signal)) {
    await agent.take(desired);
    pace.wake();
  }
}
