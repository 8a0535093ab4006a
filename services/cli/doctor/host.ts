/**
 * Checks whether this host has what agents and gateways need. Kernel features are tested in temporary network
 * namespaces, so that nothing on the host changes.
 */

import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { connect, createServer, type Socket } from "node:net";
import { promisify } from "node:util";
import koffi from "koffi";
import { findTrackingShortage } from "../../../src/host/connections/tracking-room.ts";
import { type TrialRuleset, trialRulesets } from "../../../src/host/dataplane/diagnosis/trial-rulesets.ts";
import { defaultMarks, formatMark } from "../../../src/host/dataplane/nft/mark.ts";
import { findMarkConflict } from "../../../src/host/kernel/marks-in-use.ts";
import { Nftables } from "../../../src/host/kernel/nftables/nftables.ts";
import { openRouteSocket } from "../../../src/host/kernel/routing/rtnetlink.ts";
import { openSockDiag } from "../../../src/host/kernel/sockets/sock-diag.ts";
import { isInUserNamespace, rewritingRefusal } from "../../../src/host/kernel/user-namespace.ts";
import { fromSource } from "../../../src/runtime/installation.ts";
import type { CheckResult } from "./check.ts";
import type { HostServices } from "./network.ts";

const run = promisify(execFile);
/** Long enough for a busy or emulated machine that has to load kernel modules first. */
const runTimeoutMs = 60_000;
const resetTimeoutMs = 5_000;
const capNetAdminBit = 12n;
const nodeMajorMin = 26;

export async function checkNode(): Promise<CheckResult> {
  const name = "node";
  const found = process.version;
  if (Number(found.slice(1).split(".")[0]) >= nodeMajorMin) return { name, state: "ok", found };
  return {
    name,
    state: "failed",
    found,
    next: `install Node.js ${nodeMajorMin} or newer${fromSource ? ": run  sh bin/setup" : ""}`,
  };
}

/** Reads the capability sets that the kernel shows in /proc/self/status (proc_pid_status(5)). */
export async function checkPrivileges(): Promise<CheckResult> {
  const name = "privileges";
  const status = await readFile("/proc/self/status", "utf8").catch(() => "");
  const effective = /^CapEff:\s*([0-9a-f]+)$/m.exec(status)?.[1];
  if (effective === undefined)
    return { name, state: "failed", found: "/proc/self/status cannot be read", next: "run baton on Linux" };
  if ((BigInt(`0x${effective}`) >> capNetAdminBit) & 1n) return { name, state: "ok", found: "CAP_NET_ADMIN" };
  return {
    name,
    state: "failed",
    found: "no CAP_NET_ADMIN",
    next: "run agents and gateways as root, or with CAP_NET_ADMIN and CAP_NET_RAW",
  };
}

export async function checkLibnftables(): Promise<CheckResult> {
  const name = "libnftables";
  try {
    koffi.load("libnftables.so.1").unload();
    return { name, state: "ok", found: "libnftables.so.1" };
  } catch (error) {
    const found = error instanceof Error ? error.message : String(error);
    return { name, state: "failed", found, next: "install libnftables (Debian package libnftables1)" };
  }
}

/** Loads every kind of rule, so that a missing feature is found before a service starts. */
export async function checkNft(services: HostServices): Promise<CheckResult> {
  const name = "nftables";
  const trials = await Promise.all(
    trialRulesets(defaultMarks).map(async (trial) => ({ ...trial, failure: await tryRules(trial.text) })),
  );
  const failed = trials.filter(({ failure }) => failure !== undefined);
  if (failed.length === 0)
    return { name, state: "ok", found: "the kernel accepts the rules of agents, gateways and floating addresses" };
  const untried = failed.find(({ failure }) => /ENOENT|unshare|nft: .*not found/.test(failure ?? ""))?.failure;
  if (untried !== undefined)
    return {
      name,
      state: "unknown",
      found: untried,
      next: "install nftables and util-linux, and run baton doctor as root",
    };
  const { agent, gateway, isFloating } = services;
  const used = { agent, gateway, floating: isFloating || agent?.floating };
  const isNeeded = ({ neededBy }: TrialRuleset): boolean =>
    neededBy !== undefined && (Boolean(used[neededBy]) || !Object.values(used).some(Boolean));
  const state = failed.some(isNeeded) ? "failed" : "limited";
  if (isInUserNamespace() && failed.some(({ failure }) => failure?.includes("Operation not permitted")))
    return { name, state, found: rewritingRefusal.cause, next: rewritingRefusal.next };
  return {
    name,
    state,
    found: failed.map(({ effect, failure }) => `${effect} (${failure})`).join("; "),
    next: "install all nftables modules of this kernel, or a newer kernel and nftables",
  };
}

/** nft 1.0.9 refuses a socket as its input, which is what Node.js gives a program. So `cat` makes a pipe. */
async function tryRules(commands: string): Promise<string | undefined> {
  const failure = await inTrialNamespace("sh", ["-c", "cat | nft -f -"], commands);
  return failure?.replace(/^\S*stdin\S* Error: /, "");
}

/** Other software, such as a VPN, may use the same bits of packet marks as baton does. */
export async function checkMarks({ agent, isFloating }: HostServices): Promise<CheckResult> {
  const name = "marks";
  if (isFloating) return { name, state: "ok", found: "floating addresses keep the marks of other software" };
  const mask = agent?.markMask ?? defaultMarks.mask;
  try {
    using nftables = new Nftables();
    using routes = openRouteSocket();
    using sockets = openSockDiag();
    const conflict = findMarkConflict(mask, { nftables, routes, sockets });
    if (conflict === undefined) return { name, state: "ok", found: `nobody else uses the bits ${formatMark(mask)}` };
    return { name, state: "limited", ...conflict };
  } catch (error) {
    return { name, state: "unknown", found: causeOf(error), next: "run baton doctor as root" };
  }
}

export async function checkConntrack(services: HostServices = {}): Promise<CheckResult> {
  const name = "conntrack";
  // A rule that uses connection tracking makes the kernel load its module, as an agent's rules do.
  const commands = "add table inet t\nadd chain inet t c\nadd rule inet t c ct state new\n";
  await tryRules(commands);
  const max = await readFile("/proc/sys/net/netfilter/nf_conntrack_max", "utf8").catch(() => undefined);
  if (max !== undefined)
    return { name, state: "ok", found: `up to ${max.trim()} connections`, ...judgeTableSize(services) };
  return {
    name,
    state: "failed",
    found: "the kernel module nf_conntrack is not loaded",
    next: "load it: modprobe nf_conntrack",
  };
}

function judgeTableSize({ agent, isFloating }: HostServices): Partial<CheckResult> {
  try {
    const shortage = findTrackingShortage(agent === undefined || isFloating ? "floating" : "remaps");
    if (shortage === undefined) return {};
    const { found, next, setting } = shortage;
    const commands = [
      `sysctl -w ${setting}`,
      "mkdir -p /etc/sysctl.d /etc/modules-load.d",
      // At boot the last file decides, and the sysctl exists only after its module is loaded.
      `echo ${setting} > /etc/sysctl.d/zz-baton-conntrack.conf`,
      "echo nf_conntrack > /etc/modules-load.d/baton-conntrack.conf",
    ];
    return { state: "limited", found, next, fixes: [commands.join(" && ")] };
  } catch (error) {
    return { state: "unknown", found: causeOf(error), next: "run baton doctor as root" };
  }
}

export async function checkVxlan(): Promise<CheckResult> {
  const name = "vxlan";
  const trial = ["link", "add", "trial", "type", "vxlan", "id", "1", "dstport", "4789"];
  const failure = await inTrialNamespace("ip", trial);
  if (failure === undefined) return { name, state: "ok", found: "VXLAN interfaces are supported" };
  return {
    name,
    state: "limited",
    found: failure,
    next: "load the module (modprobe vxlan); without it, remaps work only between instances on the same link",
  };
}

/** Resets a loopback connection of this process. */
export async function checkSockDestroy(): Promise<CheckResult> {
  const name = "sock_destroy";
  using server = await listen();
  const client = connect(server.port, "127.0.0.1");
  const ended = new Promise<boolean>((resolve) => {
    client.once("error", () => resolve(true));
    setTimeout(() => resolve(false), resetTimeoutMs).unref();
  });
  try {
    const refusal = await connected(client);
    if (refusal !== undefined)
      return { name, state: "unknown", found: refusal, next: "bring up the loopback interface: ip link set lo up" };
    await run("ss", ["-K", "dst", "127.0.0.1", "dport", "=", String(server.port)], { timeout: runTimeoutMs });
    if (await ended) return { name, state: "ok", found: "the kernel can reset open connections" };
    const next =
      "run baton doctor as root, and use a kernel with CONFIG_INET_DIAG_DESTROY; without it, `baton remaps cut` cannot reset connections at once";
    return { name, state: "limited", found: "the kernel did not reset a test connection", next };
  } catch (error) {
    return { name, state: "unknown", found: causeOf(error), next: "install iproute2, which contains ss" };
  } finally {
    client.destroy();
  }
}

/** Returns the error text if the connection can't be opened. */
async function connected(client: Socket): Promise<string | undefined> {
  return await new Promise((resolve) => {
    client.once("connect", () => resolve(undefined));
    client.once("error", ({ message }) => resolve(message));
  });
}

async function listen(): Promise<Disposable & { readonly port: number }> {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    socket.on("error", () => {});
    sockets.push(socket);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = server.address();
  return {
    port: typeof address === "object" && address !== null ? address.port : 0,
    [Symbol.dispose]: () => {
      for (const socket of sockets) socket.destroy();
      server.close();
    },
  };
}

/** Runs a command in a temporary network namespace. Returns the error text, or undefined if the command succeeded. */
async function inTrialNamespace(command: string, args: readonly string[], input = ""): Promise<string | undefined> {
  try {
    const trial = run("unshare", ["--net", command, ...args], { timeout: runTimeoutMs });
    trial.child.stdin?.on("error", () => {}).end(input);
    await trial;
    return undefined;
  } catch (error) {
    return causeOf(error);
  }
}

function causeOf(error: unknown): string {
  const text = error instanceof Error && "stderr" in error ? String(error.stderr) : "";
  const [line] = text.split("\n").filter((part) => part.trim() !== "");
  return line?.trim() ?? (error instanceof Error ? error.message : String(error));
}
