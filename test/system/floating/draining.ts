/** Pairs and commands for the tests of `baton floating drain`. */
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { expect, vi } from "vitest";
import type { Lan } from "./lan.ts";
import { baton, type Site, withinMs } from "./site.ts";
import { Traffic } from "./traffic.ts";

let commands = 0;

/** keepalived runs on all hosts. lb1 holds the address, and has the connections of the group `old`. */
export async function startPair(
  lan: Lan,
  { keep = "all", more = "", priorities = [150, 100, 50] } = {},
): Promise<Traffic> {
  for (const [index, host] of lan.hosts.entries()) {
    lan.startKeepalived(host, priorities[index] ?? 1, more);
    if (more.includes("nopreempt")) await lan.untilHeldBy("lb1");
  }
  await Promise.all([lan.install("--keep", keep), ...lan.hosts.map((host) => lan.serve(host, { bound: true }))]);
  await lan.untilHeldBy("lb1");
  const traffic = new Traffic(lan, { udp: false });
  await traffic.open("old", "lb1");
  return traffic;
}

/** Gives each host a device. Returns the lines with which keepalived lowers the host's priority while that is down. */
export function weighted(lan: Lan): string {
  for (const host of lan.hosts)
    lan.sh(host, "ip link add uplink up type veth peer name far-end; ip link set far-end up");
  return "track_interface {\nuplink weight -20\n}";
}

/** Returns when keepalived has noticed. */
export async function setCheck(lan: Lan, host: string, state: "up" | "down"): Promise<void> {
  const earlier = lan.log(`keepalived-${host}`).length;
  lan.sh(host, `ip link set uplink ${state}`);
  await expect
    .poll(() => lan.log(`keepalived-${host}`).slice(earlier), { timeout: withinMs })
    .toContain("Changing effective priority");
}

export function configure(site: Site, host: string, yaml: string): void {
  appendFileSync(join(site.directory(host), "agent.yaml"), yaml);
}

export interface RunningDrain {
  prints(pattern: RegExp): Promise<void>;
  kill(signal: NodeJS.Signals): Promise<void>;
}

export function startDrain(site: Site, host: string, command = ["floating", "drain"], program = baton): RunningDrain {
  const name = `drain-${commands++}`;
  site.start(name, host, program, ...command, "--directory", site.directory(host));
  return {
    // The global `expect.poll` fails in concurrent tests.
    prints: (pattern) => vi.waitFor(() => expect(site.log(name)).toMatch(pattern), { timeout: withinMs }),
    kill: (signal) => site.kill(name, signal),
  };
}

/** Returns when a peer has the address. */
export async function handOver(site: Site, host: string): Promise<RunningDrain> {
  const drain = startDrain(site, host);
  await drain.prints(/has taken \S+ over/);
  return drain;
}

export async function resume(site: Site, host: string): Promise<void> {
  expect(await site.floating(host, "resume", "--json")).toMatchObject({ code: 0, stdout: '{"resumed":true}\n' });
}

/** How many SYNs the clients have repeated. */
export function repeatedSyns(site: Site): number {
  const at = (client: string) =>
    Number(/SynRetrans +(\d+)/.exec(site.sh(client, "nstat -asz TcpExtTCPSynRetrans"))?.[1]);
  return at("near") + at("far");
}

export const failure = (code: number, stderr: RegExp) => ({ code, stderr: expect.stringMatching(stderr) });
