/**
 * The gateway's process: creates the parts and passes states and packets to them. When it exits, its rules stay in the
 * kernel, because live connections depend on them.
 */

import { randomBytes } from "node:crypto";
import { rm } from "node:fs/promises";
import { basename, join } from "node:path";
import { setImmediate, setInterval } from "node:timers/promises";
import { adoptIdentity, identityTroubles, keepIdentity } from "../../src/cluster/rpc/client/identity-keeper.ts";
import { NodeClient, type NodeClientEvent } from "../../src/cluster/rpc/client/node-client.ts";
import { ReceiptFile, receiptFileIn } from "../../src/cluster/rpc/client/receipt-file.ts";
import { type DesiredStateOf, desiredStateCodec } from "../../src/cluster/rpc/codec/desired-state.ts";
import { liveEndpoints } from "../../src/cluster/rpc/known-endpoints.ts";
import type { NodeHello } from "../../src/core/node/status.ts";
import { type GatewayConfig, gatewayConfigSchema, gatewayStateFile } from "../../src/gateway/config.ts";
import { FastPath } from "../../src/gateway/fast-path.ts";
import { FastPathHostWatch } from "../../src/gateway/fast-path-host.ts";
import { Forwarding } from "../../src/gateway/forwarding.ts";
import { ForwardingCheck } from "../../src/gateway/forwarding-check.ts";
import { Gateway } from "../../src/gateway/gateway.ts";
import { KernelTable } from "../../src/gateway/kernel-table.ts";
import { GatewayStateDisk } from "../../src/gateway/state-disk.ts";
import { logGroups } from "../../src/host/dataplane/nft/names.ts";
import { proofSnapBytes } from "../../src/host/dataplane/packets/proof.ts";
import { listDevices, requireDevice } from "../../src/host/kernel/devices/device.ts";
import { claimHost, explainKernelError, requireRewriting } from "../../src/host/kernel/host-claim.ts";
import { NetlinkSocket, netlinkFamily } from "../../src/host/kernel/netlink/netlink.ts";
import { NflogSubscription } from "../../src/host/kernel/nftables/nflog.ts";
import { Nftables } from "../../src/host/kernel/nftables/nftables.ts";
import { OwnedTables } from "../../src/host/kernel/nftables/owned-tables.ts";
import { Removals } from "../../src/host/kernel/removals.ts";
import { EchoSocket } from "../../src/host/kernel/sockets/echo-socket.ts";
import { openOptionalPort } from "../../src/host/kernel/sockets/optional-port.ts";
import { RawIpSocket } from "../../src/host/kernel/sockets/raw-socket.ts";
import { SavedSysctls } from "../../src/host/kernel/sysctl.ts";
import { HostWatch } from "../../src/host/proof/host-watch.ts";
import { Prover } from "../../src/host/proof/prover.ts";
import { serveAdmin } from "../../src/runtime/admin.ts";
import { removeBootFile } from "../../src/runtime/boot-file.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import { loadConfig, printConfig } from "../../src/runtime/config.ts";
import { besideIdentity, FileMirror } from "../../src/runtime/file-mirror.ts";
import { KeptState } from "../../src/runtime/kept-state.ts";
import { createLog, type Logger } from "../../src/runtime/log.ts";
import { isAbort } from "../../src/runtime/retry.ts";
import { prepareStateDirectory } from "../../src/runtime/state-file.ts";
import { version } from "../../src/runtime/version.ts";
import { gatewayMetrics } from "./metrics.ts";

export interface GatewayRun {
  readonly configFile: string;
  /** Print the configuration, then exit. */
  readonly printConfig: boolean;
  /** Remove everything that the gateway has left on this host, then exit. */
  readonly cleanup: boolean;
  readonly signal: AbortSignal;
}

/** Interval between packets of a proof, and between checks of retiring translations. */
const tickMs = 100;
/** Ticks between complete checks of the rules and sysctls. */
const repairTicks = 10;
const bootBytes = 16;
const codec = desiredStateCodec("gateway");
const notOnDisk = "the current state is not saved to disk: after a reboot this host would apply an older one";

/** Runs the service. Returns the process's exit code. */
export async function run(options: GatewayRun): Promise<number> {
  const loaded = loadConfig(gatewayConfigSchema, options.configFile, process.env);
  if (!loaded.ok) {
    process.stderr.write(`${loaded.errors.join("\n")}\n`);
    return 2;
  }
  const config = loaded.value;
  if (options.printConfig) {
    process.stdout.write(printConfig(gatewayConfigSchema, config));
    return 0;
  }
  const log = createLog({ service: "gateway", name: config.name, level: config.log.level });
  try {
    await using _claim = await claimHost(`gateway ${config.name}`);
    if (options.cleanup) return await cleanUp(config, log);
    requireRewriting();
    await serve(config, log, options.signal);
    return 0;
  } catch (error) {
    throw explainKernelError(error);
  }
}

async function serve(config: GatewayConfig, log: Logger, signal: AbortSignal): Promise<void> {
  prepareStateDirectory(config.stateDirectory);
  using route = new NetlinkSocket(netlinkFamily.route);
  for (const device of [config.publicDevice, config.fabricDevice]) requireDevice(route, device);
  using nftables = new Nftables();
  using raw = new RawIpSocket();
  const sysctls = savedSysctls(config, log);
  using fastHost = config.fastPath ? new FastPathHostWatch(config) : undefined;
  using fastTables = new OwnedTables();
  const fastPath = new FastPath(fastHost, fastTables, log);
  using table = new KernelTable(nftables, fastPath);
  const removals = new Removals({ clock: systemClock, log });
  const prover = new Prover({ sender: config.name, send: raw.send.bind(raw), nowMs: () => systemClock.monotonicMs() });
  const forwarding = new Forwarding({ ...config, hostDevices: listDevices(route), sysctls, removals });
  const { devices } = forwarding;
  const gateway = new Gateway({
    table,
    devices,
    addressesOf: (device) => {
      const found = listDevices(route).find(({ name }) => name === device);
      return found?.addresses.map(({ address }) => address) ?? [];
    },
    publicPrefixes: config.publicPrefixes,
    prover,
    removals,
    log,
  });
  const passage = new ForwardingCheck({ table, nftables, devices, fabric: () => gateway.fabric, log });
  const disk = stateDisk(config);
  await using kept = new KeptState<DesiredStateOf<"gateway">>({
    write: (desired) => disk.write(desired),
    onError: (error) => log.error({ error }, notOnDisk),
  });
  let connected = (): boolean => false;
  await using _admin = await adminOf(config, log, {
    ready: () => [
      ...identityTroubles(),
      ...gateway.notReady(),
      ...passage.notReady(),
      ...(kept.behind ? [notOnDisk] : []),
    ],
    registry: gatewayMetrics({
      counters: () => table.counters(),
      fastPath,
      status: () => gateway.status(),
      connected: () => connected(),
      rewritten: () => gateway.rewritten,
    }),
  });
  gateway.start(await keptState(disk, log));
  const keepForwarding = (): void => forwarding.keep(gateway.families);
  keepForwarding();
  table.keepFastPath(systemClock.monotonicMs());

  // An identity that can't be used does not keep the last state from being applied.
  adoptIdentity({ file: config.identity, listen: [], log });
  await using receipts = new ReceiptFile(config.stateDirectory, log);
  using echoes = new EchoSocket();
  const hosts = new HostWatch(echoes);
  await using client = new NodeClient({
    endpoints: liveEndpoints("coordinators", config.coordinators),
    ...{ codec, receipts, hello: helloOf(config, gateway, route) },
    onEvent: (event) => logEvent(log, event),
    onWatch: (order) => hosts.watch(order),
  });
  connected = () => client.endpoint !== undefined;
  const report = (): void => client.report({ ...gateway.status(), hosts: hosts.reports() });
  const failed = new AbortController();
  await using _proofs = await receiveProofs(prover, report, failed);
  report();
  await using _mirror = await mirrorFiles(config, log);
  log.info({ version }, "started");
  await runTogether(signal, failed, [
    (ended) => applyStates(client.states(ended), { gateway, keepForwarding, report }, kept),
    (ended) => tick({ gateway, table, prover, hosts, passage, keepForwarding, report }, ended),
    (ended) => keepIdentity({ log, known: () => config.coordinators }, ended),
  ]);
  // The last write must end before the files are merged.
  await kept[Symbol.asyncDispose]();
  await disk.merge().catch((error: unknown) => log.warn({ error }, "could not merge the files of the saved state"));
}

function mirrorFiles(config: GatewayConfig, log: Logger): Promise<FileMirror> {
  const covers = (name: string): boolean => name === basename(sysctlFile(config));
  return FileMirror.open([{ directory: config.stateDirectory, covers }, ...besideIdentity(config.identity)], log);
}

function receiveProofs(prover: Prover, report: () => void, failed: AbortController): Promise<NflogSubscription> {
  return NflogSubscription.open({
    groups: [logGroups.proofAtGateway],
    snapBytes: proofSnapBytes,
    handle(packets) {
      if (packets.filter((packet) => prover.receive(packet.payload)).length > 0) report();
    },
    fail: (error) => failed.abort(error),
  });
}

/**
 * Reports a state before it is saved to disk, because a switch waits for the report and the kernel already holds the
 * fence.
 */
async function applyStates(
  states: AsyncIterable<DesiredStateOf<"gateway">>,
  { gateway, keepForwarding, report }: Pick<Ticking, "gateway" | "keepForwarding" | "report">,
  kept: KeptState<DesiredStateOf<"gateway">>,
): Promise<void> {
  for await (const desired of states) {
    const applied = gateway.apply(desired);
    keepForwarding();
    report();
    if (!applied) continue;
    await setImmediate();
    kept.keep(desired);
  }
}

interface Ticking {
  readonly gateway: Gateway;
  readonly table: KernelTable;
  readonly prover: Prover;
  readonly hosts: HostWatch;
  readonly passage: ForwardingCheck;
  keepForwarding(): void;
  report(): void;
}

async function tick(parts: Ticking, signal: AbortSignal): Promise<void> {
  const { gateway, table, prover, hosts, passage, keepForwarding, report } = parts;
  let ticks = 0;
  for await (const _ of setInterval(tickMs, undefined, { signal })) {
    const complete = ++ticks % repairTicks === 0;
    if (complete) {
      keepForwarding();
      passage.check();
    }
    const repaired = (complete || table.isDamaged()) && gateway.repair();
    const nowMs = systemClock.monotonicMs();
    const changes = [repaired, prover.send(), gateway.retire(nowMs), hosts.tick(nowMs)];
    if (changes.includes(true)) report();
    table.keepFastPath(nowMs);
  }
}

/** Runs jobs until the signal aborts. If one fails, the others end and its error is thrown. */
async function runTogether(
  signal: AbortSignal,
  failed: AbortController,
  jobs: readonly ((ended: AbortSignal) => Promise<void>)[],
): Promise<void> {
  const ended = AbortSignal.any([signal, failed.signal]);
  const ends = jobs.map(async (job) => {
    try {
      await job(ended);
    } catch (error) {
      if (!isAbort(error, ended)) failed.abort(error);
    }
  });
  await Promise.all(ends);
  if (failed.signal.aborted) throw failed.signal.reason;
}

async function keptState(disk: GatewayStateDisk, log: Logger): Promise<DesiredStateOf<"gateway"> | undefined> {
  const content = await disk.read();
  switch (content.kind) {
    case "found":
      return content.value;
    case "missing":
      return undefined;
    case "damaged":
      log.warn(content.message);
      return undefined;
    default:
      return content satisfies never;
  }
}

function helloOf(config: GatewayConfig, gateway: Gateway, route: NetlinkSocket): () => NodeHello {
  const boot = randomBytes(bootBytes).toString("hex");
  return () => {
    const devices = listDevices(route);
    const held = gateway.standing;
    return {
      name: config.name,
      kind: "gateway",
      boot,
      version,
      ...(held !== undefined && { held }),
      devices: devices.map(({ name, linkAddress, mtu, addresses }) => ({ name, linkAddress, mtu, addresses })),
      privateAddresses: [],
      channels: [],
      publicMtu: devices.find((device) => device.name === config.publicDevice)?.mtu ?? 0,
    };
  };
}

async function adminOf(
  { admin }: GatewayConfig,
  log: Logger,
  options: Omit<Parameters<typeof serveAdmin>[0], "listen">,
): Promise<Disposable | AsyncDisposable | undefined> {
  return admin && (await openOptionalPort(admin.listen.port, log, () => serveAdmin({ ...options, ...admin })));
}

async function cleanUp(config: GatewayConfig, log: Logger): Promise<number> {
  savedSysctls(config, log).restore();
  using nftables = new Nftables();
  using table = new KernelTable(nftables);
  const outcome = table.remove();
  if (!outcome.ok) {
    log.error({ message: outcome.message }, "could not remove the gateway's tables");
    return 1;
  }
  await stateDisk(config).remove();
  await rm(receiptFileIn(config.stateDirectory), { force: true });
  removeBootFile(sysctlFile(config));
  log.info("removed all rules and files of the gateway from this host, and restored its sysctls");
  return 0;
}

function stateDisk(config: GatewayConfig): GatewayStateDisk {
  return new GatewayStateDisk(gatewayStateFile(config));
}

function sysctlFile(config: GatewayConfig): string {
  return join(config.stateDirectory, "gateway-sysctls.json");
}

function savedSysctls(config: GatewayConfig, log: Logger): SavedSysctls {
  return new SavedSysctls(sysctlFile(config), (message) => log.error(message));
}

function logEvent(log: Logger, event: NodeClientEvent): void {
  const { kind, ...details } = event;
  switch (kind) {
    case "connected":
      log.info(details, "connected to a coordinator");
      break;
    case "not-leader":
      log.info(details, "that coordinator is not the leader");
      break;
    case "lost":
      log.warn(details, "lost the connection to the coordinator; forwarding continues unchanged");
      break;
    case "unreadable-state":
      log.error(details, "received a state that can't be read; check that the coordinator has the same version");
      break;
    default:
      kind satisfies never;
  }
}
