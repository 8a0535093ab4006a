/**
 * Channels of kind `ssh`: OpenSSH forwards IP packets between a device of each host (`ssh -w`).
 *
 * The owner's end runs a server of its own for each link, which accepts only the key of the other end and only this device.
 * The holder's end connects to it. The processes continue when the agent stops, as all forwarding does. The next run finds
 * them by the files of their link, which are in /run, so that a stalled disk delays no remap.
 */
import { spawn, spawnSync } from "node:child_process";
import { accessSync, constants, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { familyOf } from "../../core/flow/address.ts";
import type { Link } from "../../core/node/state.ts";
import { sshDeviceNumber, sshPort } from "../../host/dataplane/nft/names.ts";
import { tunPath } from "../../host/kernel/devices/tun.ts";
import { requireTcpPort } from "../../host/kernel/sockets/taken-port.ts";
import { spareOf } from "../../runtime/boot-file.ts";
import { inDiskQueue, removeFolder } from "../../runtime/disk-queue.ts";
import { writeAtOnce } from "../../runtime/durable-file.ts";
import type { Logger } from "../../runtime/log.ts";
import { loadSshKey, publicKeyLine } from "./ssh-key.ts";

export interface SshTunnelsParts {
  /** Holds the key. Versions up to 0.7.0 also had the directory of each link there. */
  readonly directory: string;
  readonly log: Logger;
}

const server = "/usr/sbin/sshd";
/** A tunnel that has failed is started again after this time. */
const restartMs = 1_000;
const aliveSeconds = 5;

export class SshTunnels implements Disposable {
  readonly #parts: SshTunnelsParts;
  readonly #publicKey: string;
  #links: readonly Link[] = [];
  readonly #timer: NodeJS.Timeout;

  private constructor(parts: SshTunnelsParts, publicKey: string) {
    this.#parts = parts;
    this.#publicKey = publicKey;
    adoptEarlierLinks(parts.directory);
    this.#timer = setInterval(() => this.#restart(), restartMs).unref();
  }

  /** Undefined if this host can't forward packets by OpenSSH; the log says why. */
  static open(parts: SshTunnelsParts): SshTunnels | undefined {
    mkdirSync(parts.directory, { recursive: true, mode: 0o700 });
    const publicKey = loadSshKey(keyFile(parts));
    const obstacle = findObstacle(parts);
    if (obstacle === undefined) return new SshTunnels(parts, publicKey);
    parts.log.error({ obstacle }, "sshTunnels is set, but this host does not support channels of kind ssh");
    return undefined;
  }

  /** 32 bytes in base64. */
  get publicKey(): string {
    return this.#publicKey;
  }

  /** OpenSSH's server would fail only after the state was reported as applied. @throws PortTaken */
  requirePorts(links: readonly Link[]): void {
    for (const { id, kind, ownerEnd, peerEndpoint, peerPrivate } of links) {
      const isNew = kind === "ssh" && ownerEnd && !linksIn(spareOf(this.#parts.directory)).includes(String(id));
      if (isNew) requireTcpPort(sshPort(id), familyOf(peerEndpoint ?? peerPrivate));
    }
  }

  /** Starts the tunnels of these links, and ends all others. */
  sync(links: readonly Link[]): void {
    this.#links = links.filter(({ kind }) => kind === "ssh");
    const wanted = new Set(this.#links.map(({ id }) => String(id)));
    const running = spareOf(this.#parts.directory);
    for (const name of linksIn(running)) if (!wanted.has(name)) end(this.#parts.directory, name);
    this.#restart();
  }

  /** The tunnels continue. */
  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }

  #restart(): void {
    for (const link of this.#links) {
      const { directory } = this.#parts;
      const name = String(link.id);
      if (runningProcess(directory, name) === undefined) this.#start(link, linkDirectory(directory, name));
    }
  }

  #start(link: Link, directory: string): void {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    const [command, ...args] = link.ownerEnd
      ? serverCommand(link, directory, keyFile(this.#parts))
      : clientCommand(link, directory, keyFile(this.#parts));
    const child = spawn(command, args, { stdio: ["ignore", "ignore", "ignore"], detached: true });
    child.once("error", (error) => this.#parts.log.error({ error, link: link.id }, "can't start OpenSSH"));
    child.once("exit", (code) =>
      this.#parts.log.warn({ link: link.id, code, log: logOf(directory) }, "an ssh tunnel has ended"),
    );
    child.unref();
    if (child.pid !== undefined) writeFileSync(pidFile(directory), String(child.pid));
  }
}

/** Ends all tunnels and deletes their files and the key. */
export function removeSshTunnels(directory: string): void {
  adoptEarlierLinks(directory);
  for (const name of linksIn(spareOf(directory))) end(directory, name);
  for (const each of [spareOf(directory), directory]) rmSync(each, { recursive: true, force: true });
}

/** A running tunnel of an earlier version still needs its files. The first start after its end removes them. */
function adoptEarlierLinks(directory: string): void {
  for (const name of linksIn(directory)) {
    const earlier = join(directory, name);
    const pid = processOf(earlier, [earlier]);
    if (pid === undefined) void inDiskQueue(() => removeFolder(earlier)).catch(() => undefined);
    else writeAtOnce(pidFile(linkDirectory(directory, name)), String(pid), { makesDirectory: true });
  }
}

function serverCommand(link: Link, directory: string, key: string): [string, ...string[]] {
  const authorized = join(directory, "authorized_keys");
  const device = sshDeviceNumber(link.id);
  writeFileSync(authorized, `restrict,tunnel="${device}",command="/bin/false" ${publicKeyLine(link.peerKey ?? "")}\n`, {
    mode: 0o600,
  });
  const settings = {
    Port: sshPort(link.id),
    HostKey: key,
    AuthorizedKeysFile: authorized,
    AuthenticationMethods: "publickey",
    PermitRootLogin: "forced-commands-only",
    PermitTunnel: "point-to-point",
    AllowTcpForwarding: "no",
    StrictModes: "no",
    UsePAM: "yes",
    UseDNS: "no",
    PidFile: "none",
    ClientAliveInterval: aliveSeconds,
    ClientAliveCountMax: 2,
    LogLevel: "INFO",
  };
  const file = join(directory, "sshd_config");
  writeFileSync(file, configText(settings));
  return [server, "-D", "-E", logFile(directory), "-f", file];
}

function clientCommand(link: Link, directory: string, key: string): [string, ...string[]] {
  const hosts = join(directory, "known_hosts");
  writeFileSync(hosts, `baton ${publicKeyLine(link.peerKey ?? "")}\n`);
  const device = sshDeviceNumber(link.id);
  const settings = {
    Port: sshPort(link.id),
    // The owner's rules accept only this address and the host's `tunnelAddress`.
    ...(link.peerEndpoint === undefined && { BindAddress: link.localPrivate }),
    User: "root",
    IdentityFile: key,
    IdentitiesOnly: "yes",
    HostKeyAlias: "baton",
    UserKnownHostsFile: hosts,
    GlobalKnownHostsFile: "/dev/null",
    StrictHostKeyChecking: "yes",
    BatchMode: "yes",
    Tunnel: "point-to-point",
    TunnelDevice: `${device}:${device}`,
    ExitOnForwardFailure: "yes",
    ConnectTimeout: aliveSeconds,
    ServerAliveInterval: aliveSeconds,
    ServerAliveCountMax: 2,
  };
  const file = join(directory, "ssh_config");
  writeFileSync(file, configText(settings));
  return ["ssh", "-N", "-E", logFile(directory), "-F", file, link.peerEndpoint ?? link.peerPrivate];
}

function configText(settings: Readonly<Record<string, string | number>>): string {
  return Object.entries(settings)
    .map(([name, value]) => `${name} ${value}\n`)
    .join("");
}

/** Tries what the tunnels need. */
function findObstacle(parts: SshTunnelsParts): string | undefined {
  try {
    accessSync(tunPath, constants.R_OK | constants.W_OK);
  } catch {
    return `${tunPath} is missing or not accessible: run modprobe tun, and give the service access to it`;
  }
  try {
    // The server refuses to start without this directory, which its own service creates.
    mkdirSync("/run/sshd", { recursive: true, mode: 0o755 });
  } catch {
    return "/run/sshd can't be created: start OpenSSH's own service once";
  }
  for (const [command, ...args] of [
    ["ssh", "-V"],
    [server, "-t", "-f", "/dev/null", "-h", keyFile(parts)],
  ] as const) {
    const { status, error, stderr } = spawnSync(command, args, { encoding: "utf8" });
    if (error !== undefined) return `${command} can't be started: install openssh-server and openssh-client`;
    if (status !== 0) return `${command}: ${stderr.trim()}`;
  }
  return undefined;
}

function runningProcess(directory: string, name: string): number | undefined {
  const own = linkDirectory(directory, name);
  return processOf(own, [own, join(directory, name)]);
}

/** The tunnel's process, if it still runs. Its command line contains one of the `places`. */
function processOf(directory: string, places: readonly string[]): number | undefined {
  try {
    const pid = Number(readFileSync(pidFile(directory), "utf8"));
    const commandLine = readFileSync(`/proc/${pid}/cmdline`, "utf8");
    return places.some((place) => commandLine.includes(`${place}/`)) ? pid : undefined;
  } catch {
    return undefined;
  }
}

function end(directory: string, name: string): void {
  const pid = runningProcess(directory, name);
  try {
    if (pid !== undefined) process.kill(-pid, "SIGTERM");
  } catch {
    // It has just ended.
  }
  rmSync(linkDirectory(directory, name), { recursive: true, force: true });
}

function linkDirectory(directory: string, name: string): string {
  return join(spareOf(directory), name);
}

function linksIn(directory: string): readonly string[] {
  try {
    return readdirSync(directory).filter((name) => /^\d+$/.test(name));
  } catch {
    return [];
  }
}

function keyFile({ directory }: Pick<SshTunnelsParts, "directory">): string {
  return join(directory, "key");
}

function pidFile(directory: string): string {
  return join(directory, "pid");
}

function logFile(directory: string): string {
  return join(directory, "log");
}

/** The last lines that OpenSSH has logged. It never logs keys. */
function logOf(directory: string): string {
  try {
    return readFileSync(logFile(directory), "utf8").trim().split("\n").slice(-3).join("; ");
  } catch {
    return "";
  }
}
