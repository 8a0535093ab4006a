/** What /proc tells about other processes. Any of them may end meanwhile. Only their files and variables need privileges. */
import { opendirSync, readdirSync, readFileSync, readlinkSync, statSync } from "node:fs";
import { type IpAddress, ipAddressFromBytes, parseIpAddress } from "../../core/flow/address.ts";
import type { Protocol } from "../../core/flow/flow.ts";
import { missingCapabilities } from "./capabilities.ts";
import { addressFromRaw } from "./routing/rtnetlink.ts";
import type { TcpListener } from "./sockets/sock-diag.ts";

export interface Process {
  readonly pid: number;
  readonly parent: number;
  /** At most 15 characters. */
  readonly program: string;
}

/** The first path is that of a host with both versions of cgroups. */
const cgroupRoots = ["/sys/fs/cgroup/unified", "/sys/fs/cgroup"];
/** A UDP socket without a peer has the state CLOSE. */
const listenStates = { tcp: "0A", udp: "07" } as const;

export const listPids = (): number[] => readdirSync("/proc").map(Number).filter(Number.isInteger);

export function listProcesses(): Process[] {
  return listPids().flatMap((pid) => {
    const [, program, parent] = /\((.*)\) [^Z] (\d+)/s.exec(read(pid, "stat")) ?? [];
    return program === undefined ? [] : [{ pid, parent: Number(parent), program }];
  });
}

/** The process and its ancestors, the nearest first. */
export function lineageOf(pid: number): number[] {
  const lineage: number[] = [];
  for (let next = pid; next > 0 && !lineage.includes(next);) {
    lineage.push(next);
    next = Number(/^PPid:\t(\d+)$/m.exec(read(next, "status"))?.[1]);
  }
  return lineage;
}

/** A variable of the environment with which the process has started. */
export function variableOf(pid: number, name: string): string | undefined {
  const entries = read(pid, "environ").split("\0");
  return entries.find((entry) => entry.startsWith(`${name}=`))?.slice(name.length + 1);
}

export function commandLineOf(pid: number): string {
  return read(pid, "cmdline").replaceAll("\0", " ");
}

/** The user that owns the process's new sockets; NaN if it has ended. */
export function uidOf(pid: number): number {
  return Number(/^Uid:.*\t(\d+)$/m.exec(read(pid, "status"))?.[1]);
}

/** Capabilities in another user namespace don't count, because any user can create one. */
export function mayConfigureNetwork(pid: number): boolean {
  const hasCapability = !missingCapabilities(read(pid, "status")).includes("CAP_NET_ADMIN");
  return hasCapability && read(pid, "uid_map") === read("self", "uid_map");
}

/** The id of its cgroup of version 2. */
export function cgroupOf(pid: number): bigint | undefined {
  const path = /^0::(.*)$/m.exec(read(pid, "cgroup"))?.[1];
  const root = cgroupRoots.find((each) => inodeOf(`${each}/cgroup.controllers`) !== undefined);
  return path === undefined || root === undefined || path.startsWith("/..") ? undefined : inodeOf(root + path);
}

/** Equal for the processes of one network namespace. /proc/PID/ns/net would need CAP_SYS_PTRACE. */
export function networkIdOf(pid: number | "self"): bigint | undefined {
  return inodeOf(`/proc/${pid}/net/tcp`);
}

/** Undefined if this process may not see the other's files. @param filesMax reads only the lowest descriptors */
export function socketInodesOf(
  pid: number,
  filesMax: number = Number.POSITIVE_INFINITY,
): ReadonlySet<number> | undefined {
  if (orUndefined(() => readlinkSync(`/proc/${pid}/exe`)) === undefined) return undefined;
  const targets = orUndefined(() => firstNames(`/proc/${pid}/fd`, filesMax))?.map(
    (file) => orUndefined(() => readlinkSync(`/proc/${pid}/fd/${file}`)) ?? "",
  );
  return targets && new Set(targets.flatMap((target) => /^socket:\[(\d+)\]$/.exec(target)?.[1] ?? []).map(Number));
}

/** The listeners in the process's network namespace. /proc does not say whether one on "::" refuses IPv4. */
export function listenersBeside(pid: number | "self", protocol: Protocol = "tcp"): TcpListener[] {
  return (read(pid, `net/${protocol}`) + read(pid, `net/${protocol}6`))
    .split("\n")
    .filter((line) => line.includes(` ${listenStates[protocol]} `))
    .flatMap((line): TcpListener[] => {
      const [, end = "", , , , , , uid, , inode] = line.trim().split(/\s+/);
      const [words = "", port = ""] = end.split(":");
      const local = addressFromRaw(Buffer.from(words, "hex").swap32());
      if (local === undefined) return [];
      const isWildcard = /^0+$/.test(words);
      const owner = { uid: Number(uid), inode: Number(inode) };
      const localPort = Number.parseInt(port, 16);
      return [{ local, localPort, isWildcard, families: words.length === 8 ? [4] : [4, 6], ...owner }];
    });
}

/** The addresses in the process's network namespace, without those of loopback. */
export function addressesBeside(pid: number | "self"): IpAddress[] {
  const ipv4 = read(pid, "net/fib_trie").match(/[\d.]+(?=\n\s+\/32 host LOCAL)/g) ?? [];
  const ipv6 = read(pid, "net/if_inet6").match(/^[0-9a-f]{32}/gm) ?? [];
  return [
    ...ipv4.flatMap((text) => parseIpAddress(text) ?? []),
    ...ipv6.map((digits) => ipAddressFromBytes(Buffer.from(digits, "hex"))),
  ].filter((address) => address !== "::1" && !address.startsWith("127."));
}

function firstNames(path: string, count: number): string[] {
  const directory = opendirSync(path);
  try {
    const names: string[] = [];
    for (let entry = directory.readSync(); entry !== null && names.length < count; entry = directory.readSync())
      names.push(entry.name);
    return names;
  } finally {
    directory.closeSync();
  }
}

function read(pid: number | "self", file: string): string {
  return orUndefined(() => readFileSync(`/proc/${pid}/${file}`, "utf8")) ?? "";
}

function inodeOf(path: string): bigint | undefined {
  return orUndefined(() => statSync(path, { bigint: true }).ino);
}

function orUndefined<Value>(access: () => Value): Value | undefined {
  try {
    return access();
  } catch {
    return undefined;
  }
}
