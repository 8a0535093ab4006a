/**
 * Checks this host's addresses, routes and rules against the configuration of the services that run on it. The judging
 * functions are pure; {@link checkNetwork} reads the host.
 */
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import type { z } from "zod";
import type { AgentConfig } from "../../../src/agent/config.ts";
import { chosenMarkMask } from "../../../src/agent/kernel/mark-choice.ts";
import { isStandalone } from "../../../src/agent/standalone.ts";
import type { CoordinatorConfig } from "../../../src/coordinator/config.ts";
import type { Result } from "../../../src/core/api/result.ts";
import { type IpAddress, type Prefix, parseIpAddress, prefixContains } from "../../../src/core/flow/address.ts";
import type { GatewayConfig } from "../../../src/gateway/config.ts";
import { firstPreference } from "../../../src/host/dataplane/agent/routing.ts";
import {
  type Conflict,
  divertingRules,
  droppingChains,
  type Forwarded,
  precedenceText,
} from "../../../src/host/dataplane/diagnosis/host-conflicts.ts";
import { defaultMarkMask, markLayout } from "../../../src/host/dataplane/nft/mark.ts";
import { deviceSysctlPath, readSysctl } from "../../../src/host/kernel/sysctl.ts";
import { loadConfig } from "../../../src/runtime/config.ts";
import { isEc2Device } from "../config/secondaries.ts";
import type { CheckResult } from "./check.ts";
import type { SavedState } from "./saved-state.ts";
import { judgeSecondaries } from "./secondaries.ts";
import { checkSshUnit } from "./ssh-unit.ts";

const run = promisify(execFile);
const runTimeoutMs = 5_000;
const outputBytesMax = 268_435_456;

/** What the judging functions need to know of a host. */
export interface HostNetwork {
  /** Addresses by device. */
  readonly devices: ReadonlyMap<string, readonly IpAddress[]>;
  /** Devices of the default routes. */
  readonly defaultDevices: readonly string[];
  /** Devices on which the kernel forwards no IPv4 packets. */
  readonly closedDevices: readonly string[];
}

/** The services that are configured on this host. */
export interface HostServices {
  readonly agent?: AgentConfig;
  readonly gateway?: GatewayConfig;
  readonly coordinator?: CoordinatorConfig;
  /** The agent has only floating addresses. They need no forwarding, and no bits of the mark for themselves. */
  readonly isFloating?: boolean;
}

export interface HostChecks {
  readonly services: HostServices;
  readonly results: readonly CheckResult[];
}

/** `directory` has one file for each service, such as agent.yaml. Services without a file are not checked. */
export async function checkNetwork(directory: string): Promise<HostChecks> {
  const { services, results } = await readServices(directory);
  const [rules, ruleset, addresses, routes] = await Promise.all([
    json("ip", "-json", "rule"),
    json("nft", "--json", "list", "ruleset"),
    json("ip", "-json", "address"),
    defaultRoutes(),
  ]);
  const unread = [rules, ruleset, addresses, routes].flatMap((output) => (output.ok ? [] : [output.error]));
  if (!rules.ok || !ruleset.ok || !addresses.ok || !routes.ok) {
    const next = "install iproute2 and nftables, and run baton doctor as root";
    return { services, results: [...results, { name: "network", state: "unknown", found: unread.join("; "), next }] };
  }
  const marks = markLayout(services.agent?.markMask ?? defaultMarkMask) ?? { mask: defaultMarkMask, shift: 16 };
  const { gateway } = services;
  const saved = await (await import("./saved-state.ts")).savedState(services.agent, gateway);
  const { fabric, addresses: served } = saved;
  const forwards = (device: string): boolean => readSysctl(deviceSysctlPath(4, device, "forwarding")) !== "0";
  const network = readNetwork(addresses.value, routes.value, forwards);
  const isPrivate = (address: IpAddress): boolean => services.agent?.privateAddresses.includes(address) === true;
  const devices = [...network.devices].flatMap(([device, own]) => (own.some(isPrivate) ? [device] : []));
  const forwarded: Forwarded =
    gateway === undefined
      ? { kind: "marked", marks, devices, fabric }
      : { kind: "between", devices: [gateway.publicDevice, gateway.fabricDevice], fabric };
  return {
    services,
    results: [
      ...results,
      conflictResult("routing rules", divertingRules(rules.value, firstPreference), precedenceText(rules.value)),
      services.isFloating && gateway === undefined
        ? { name: "forwarding", state: "ok", found: "floating addresses need no rule for forwarded packets" }
        : conflictResult(
            "forwarding",
            droppingChains(ruleset.value, forwarded),
            "no other program drops baton's packets",
          ),
      ...(services.agent === undefined ? [] : judgeAgent(services.agent, network, served)),
      ...(services.agent === undefined ? [] : checkSecondaries(services.agent, network, saved)),
      ...(services.agent?.sshTunnels ? checkSshUnit() : []),
      ...(gateway === undefined ? [] : judgeGateway(gateway, network)),
      ...(services.coordinator === undefined ? [] : judgeCoordinator(services.coordinator, network)),
    ],
  };
}

export function natsServersOf({ agent, coordinator }: HostServices): readonly string[] {
  return (agent ?? coordinator)?.nats.servers ?? [];
}

/** None in a secure cluster, whose coordinators answer only people with an identity. */
export function coordinatorsOf({ agent, gateway }: HostServices): readonly string[] {
  const node = agent ?? gateway;
  return node === undefined || node.identity !== undefined ? [] : node.coordinators;
}

function conflictResult(name: string, conflicts: readonly Conflict[], fine: string): CheckResult {
  if (conflicts.length === 0) return { name, state: "ok", found: fine };
  const found = conflicts.map((conflict) => conflict.found).join("; ");
  const fixes = conflicts.flatMap(({ fix }) => fix ?? []);
  return { name, state: "failed", found, next: conflicts.map(({ remedy }) => remedy).join(" ; "), fixes };
}

export function judgeAgent(
  { privateAddresses }: AgentConfig,
  network: HostNetwork,
  served?: SavedState["addresses"],
): readonly CheckResult[] {
  const own = new Set([...network.devices.values()].flat());
  const missing = privateAddresses.filter((address) => !own.has(address));
  const addresses: CheckResult =
    missing.length === 0
      ? { name: "private addresses", state: "ok", found: privateAddresses.join(", ") }
      : {
          name: "private addresses",
          state: "failed",
          found: `no interface of this host has ${missing.join(", ")}`,
          next: `correct privateAddresses in the agent's configuration, or add the address: ip address add ${missing[0]}/24 dev INTERFACE`,
        };
  return [addresses, judgeDefaultRoute(network, served)];
}

function checkSecondaries(
  { privateAddresses, floating = [] }: AgentConfig,
  { devices }: HostNetwork,
  { addresses = [], spares }: SavedState,
): readonly CheckResult[] {
  const moving = [...addresses, ...floating].map(({ address }) => address);
  const hasDriver = spares !== undefined || addresses.some(({ onHost, packetSize }) => !onHost && packetSize);
  const hasProvider = (device: string): boolean => hasDriver || isEc2Device(device);
  return judgeSecondaries({ privateAddresses, devices, moving, hasProvider });
}

/** The clients of an address that the host has itself may all be neighbours. Those of a translated address are not. */
function judgeDefaultRoute({ defaultDevices }: HostNetwork, served: SavedState["addresses"]): CheckResult {
  const name = "default route";
  if (defaultDevices.length > 0) return { name, state: "ok", found: `through ${defaultDevices.join(", ")}` };
  const next = "name your router, or baton's gateway if you use one: ip route add default via ADDRESS";
  const translated = served?.find(({ onHost }) => onHost === undefined);
  if (translated !== undefined)
    return {
      name,
      state: "failed",
      found: `this host has none, and the replies of ${translated.address} need it`,
      next,
    };
  const found = "this host has none, so its replies reach only the networks that it has a route to";
  return { name, state: "limited", found, next: `if clients are elsewhere, ${next}` };
}

export function judgeGateway(config: GatewayConfig, network: HostNetwork): readonly CheckResult[] {
  const { publicDevice, fabricDevice } = config;
  const name = "gateway devices";
  const missing = [publicDevice, fabricDevice].filter((device) => !network.devices.has(device));
  if (missing.length > 0) {
    const next = "correct the gateway's configuration; this lists the interfaces: ip link";
    return [{ name, state: "failed", found: `this host has no interface ${missing.join(" and no interface ")}`, next }];
  }
  const swapped = swappedDevices(config, network);
  const devices: CheckResult =
    swapped === undefined
      ? { name, state: "ok", found: `${publicDevice} towards clients, ${fabricDevice} towards instances` }
      : {
          name,
          state: "failed",
          found: `publicDevice and fabricDevice seem to be swapped: ${swapped}`,
          next: `set publicDevice: ${fabricDevice} and fabricDevice: ${publicDevice} in the gateway's configuration, and restart it`,
        };
  const closed = [publicDevice, fabricDevice].filter((device) => network.closedDevices.includes(device));
  const commands = closed.map((device) => `sysctl -w net.ipv4.conf.${device.replaceAll(".", "/")}.forwarding=1`);
  const forwarding: CheckResult =
    closed.length === 0
      ? { name: "ip forwarding", state: "ok", found: "enabled" }
      : {
          name: "ip forwarding",
          state: "limited",
          found: `disabled on ${closed.join(" and ")}; a running gateway needs it`,
          next: `start the gateway, which enables it, or run: ${commands.join(" && ")}. Remove net.ipv4.ip_forward=0 from /etc/sysctl.conf and /etc/sysctl.d`,
        };
  return [devices, forwarding];
}

/** Why the gateway's devices seem to be swapped. */
function swappedDevices(
  { publicDevice, fabricDevice, publicPrefixes }: GatewayConfig,
  { devices, defaultDevices }: HostNetwork,
): string | undefined {
  const inside = (device: string): boolean => devices.get(device)?.some((own) => isIn(publicPrefixes, own)) === true;
  if (inside(fabricDevice) && !inside(publicDevice)) return `${fabricDevice} has an address in publicPrefixes`;
  if (defaultDevices.includes(fabricDevice) && !defaultDevices.includes(publicDevice))
    return `the default route leads through ${fabricDevice}`;
  return undefined;
}

export function judgeCoordinator({ fabric }: CoordinatorConfig, { devices }: HostNetwork): readonly CheckResult[] {
  const own = [...devices.values()].flat().filter((address) => !address.startsWith("127.") && !address.includes(":"));
  const name = "fabric";
  const prefixes = fabric.map(({ address, length }) => `${address}/${length}`).join(", ");
  if (own.some((address) => isIn(fabric, address))) return [{ name, state: "ok", found: prefixes }];
  const next =
    "check fabric in the coordinator's configuration: it must contain the private addresses of all instances, gateways, trackers and coordinators";
  return [{ name, state: "failed", found: `${prefixes} contains no address of this host (${own.join(", ")})`, next }];
}

function isIn(prefixes: readonly Prefix[], address: IpAddress): boolean {
  return prefixes.some((prefix) => prefixContains(prefix, address));
}

async function readServices(directory: string): Promise<HostChecks> {
  const [agent, gateway, coordinator] = await Promise.all([
    import("../../../src/agent/config.ts"),
    import("../../../src/gateway/config.ts"),
    import("../../../src/coordinator/config.ts"),
  ]);
  const results: CheckResult[] = [];
  const read = <T>(service: string, schema: z.ZodType<T>): T | undefined => {
    const file = join(directory, `${service}.yaml`);
    if (!existsSync(file)) return undefined;
    const loaded = loadConfig(schema, file, process.env);
    const name = `${service} configuration`;
    if (loaded.ok) results.push({ name, state: "ok", found: file });
    else results.push({ name, state: "failed", found: loaded.errors.join("; "), next: `correct ${file}` });
    return loaded.ok ? loaded.value : undefined;
  };
  const agentFile = join(directory, "agent.yaml");
  const isFloating = isStandalone(agentFile, process.env);
  if (isFloating) results.push(...(await import("./floating.ts")).checkFloating(agentFile));
  const ofAgent = isFloating ? undefined : read("agent", agent.agentConfigSchema);
  const found = {
    isFloating,
    agent: ofAgent && { ...ofAgent, markMask: chosenMarkMask(ofAgent) },
    gateway: read("gateway", gateway.gatewayConfigSchema),
    coordinator: read("coordinator", coordinator.coordinatorConfigSchema),
  };
  if (ofAgent?.floating !== undefined)
    results.push(...(await import("./floating.ts")).checkPeers(ofAgent.floating, ofAgent, agentFile));
  if (ofAgent?.drainHook !== undefined) results.push(...(await import("./floating.ts")).checkShutdownHook(ofAgent));
  const services = Object.fromEntries(Object.entries(found).filter(([, config]) => config !== undefined));
  return { services, results };
}

/** Reads the output of `ip -json address` and `ip -json route show default`. */
export function readNetwork(addresses: unknown, routes: unknown, forwards: (device: string) => boolean): HostNetwork {
  const devices = new Map(
    (addresses as readonly { ifname: string; addr_info?: readonly { local?: string }[] }[]).map(
      ({ ifname, addr_info = [] }) => [ifname, addr_info.flatMap(({ local = "" }) => parseIpAddress(local) ?? [])],
    ),
  );
  type Hop = { readonly dev?: string };
  const hops = (routes as readonly (Hop & { nexthops?: readonly Hop[] })[]).flatMap((route) => [
    route,
    ...(route.nexthops ?? []),
  ]);
  const defaultDevices = [...new Set(hops.flatMap(({ dev }) => dev ?? []))];
  return { devices, defaultDevices, closedDevices: [...devices.keys()].filter((device) => !forwards(device)) };
}

type Output = Result<unknown, string>;

/** Those of IPv4; of IPv6 if there are none. */
async function defaultRoutes(): Promise<Output> {
  const ipv4 = await json("ip", "-json", "route", "show", "default");
  const isEmpty = ipv4.ok && Array.isArray(ipv4.value) && ipv4.value.length === 0;
  const ipv6 = isEmpty ? await json("ip", "-6", "-json", "route", "show", "default") : undefined;
  return ipv6?.ok ? ipv6 : ipv4;
}

async function json(command: string, ...args: readonly string[]): Promise<Output> {
  try {
    const { stdout } = await run(command, args, { timeout: runTimeoutMs, maxBuffer: outputBytesMax });
    return { ok: true, value: stdout.trim() === "" ? [] : JSON.parse(stdout) };
  } catch (error) {
    return { ok: false, error: `${command} ${args.join(" ")}: ${error instanceof Error ? error.message : error}` };
  }
}
