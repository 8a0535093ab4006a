/** A pair whose agents change between a released version and this one, under live connections. */
import { join } from "node:path";
import { beforeAll, expect } from "vitest";
import { DrainRequestFile } from "../../../src/floating/planned/drain-request.ts";
import { repositoryRoot } from "../../check/files.ts";
import { type Release, releases, unpackCheckout } from "../../support/checkout.ts";
import { until } from "../lab-fixture.ts";
import { handOver, resume } from "./draining.ts";
import { Lan } from "./lan.ts";
import { configOf, untilReadiness } from "./readiness.ts";
import { withinMs } from "./site.ts";
import { Traffic } from "./traffic.ts";

export const current: string = join(repositoryRoot, "bin/baton");
const versionOfProgram = new Map<string, Release>();

/** Unpacks the version for the tests of a file. The result returns its program. */
export function useRelease(version: Release): () => string {
  let program = "";
  beforeAll(async () => {
    const checkout = await unpackCheckout(releases[version]);
    program = join(checkout.root, "bin/baton");
    versionOfProgram.set(program, version);
    return () => checkout[Symbol.dispose]();
  });
  return () => program;
}

async function install(program: string, lan: Lan, host: string, peer: string, channel: string): Promise<void> {
  const options = ["--peer", lan.own(peer), "--channel", channel, "--directory", lan.directory(host)];
  expect(await lan.run(host, program, "floating", "add", lan.address, ...options)).toMatchObject({ code: 0 });
  lan.startAgent(host, program);
  await lan.serve(host, { bound: true });
  await lan.untilHealthy(host);
}

async function replaceAgent(lan: Lan, host: string, program: string): Promise<void> {
  await lan.kill(`agent-${host}`, "SIGTERM");
  const earlier = lan.log(`agent-${host}`).length;
  lan.startAgent(host, program);
  await expect.poll(() => lan.log(`agent-${host}`).slice(earlier), { timeout: withinMs }).toContain("agent started");
  const version = versionOfProgram.get(program);
  const hasSet = version === undefined || version >= "0.6.0";
  expect(lan.sh(host, "nft --terse list sets").includes("set outgoing ")).toBe(hasSet);
  await Promise.all(lan.hosts.map((each) => lan.untilHealthy(each)));
}

interface Row {
  readonly version: Release;
  readonly family: 4 | 6;
  readonly channel: string;
  readonly hasFirewall: boolean;
  /** The hosts, in the order of their upgrades. */
  readonly first: string;
  readonly second: string;
}

export async function upgradePairAndBack(released: string, row: Row): Promise<void> {
  const { version, family, channel, hasFirewall, first, second } = row;
  await using lan = new Lan(family);
  lan.move("lb1");
  if (hasFirewall) for (const host of lan.hosts) lan.firewall(host);
  await Promise.all([install(released, lan, "lb1", "lb2", channel), install(released, lan, "lb2", "lb1", channel)]);
  const traffic = new Traffic(lan, { from: ["far"] });
  const groups: string[] = [];
  const moveTo = async (holder: string): Promise<void> => {
    lan.move(holder);
    const other = holder === first ? second : first;
    await until("the holder's report", withinMs, async () => (await lan.listed(other)).peers[0]?.role === "holder");
    const group = `move ${groups.length}`;
    groups.push(group);
    await traffic.open(group, holder);
  };
  const change = async (host: string, program: string): Promise<void> => {
    await replaceAgent(lan, host, program);
    await traffic.expectProgress();
  };

  await moveTo("lb1");
  await moveTo("lb2");
  await change(first, current);
  new DrainRequestFile(configOf(lan, first)).announce({ held: [], services: [] });
  await untilReadiness(lan, first, {
    isPrepared: true,
    peers: [{ isOlder: version === "0.3.0", isPrepared: true, wantsToDrain: false }],
  });
  new DrainRequestFile(configOf(lan, first)).withdraw();
  await moveTo("lb1");
  await moveTo("lb2");
  await change(second, current);
  await change(first, released);
  await change(second, released);
  await moveTo("lb1");
  for (const group of groups) await traffic.close(group);
}

/** keepalived runs with the lines `more`. lb1 holds the address, and has the connections of the group `old`. */
export async function startPairOf(lan: Lan, atLb1: string, atLb2: string, more = ""): Promise<Traffic> {
  lan.startKeepalived("lb1", 150, more);
  await Promise.all([
    lan.untilHeldBy("lb1").then(() => lan.startKeepalived("lb2", 100, more)),
    install(atLb1, lan, "lb1", "lb2", "direct"),
    install(atLb2, lan, "lb2", "lb1", "direct"),
  ]);
  const traffic = new Traffic(lan, { from: ["far"], udp: false });
  await traffic.open("old", "lb1");
  return traffic;
}

export async function upgradeDrainingHost(released: string): Promise<void> {
  await using lan = new Lan(4);
  const traffic = await startPairOf(lan, released, released);
  const floating = (program: string, ...args: string[]) =>
    lan.run("lb1", program, "floating", ...args, "--directory", lan.directory("lb1"));
  const moves = async (program: string) => JSON.parse((await floating(program, "history", "--json")).stdout);
  expect((await floating(released, "drain", "--deadline", "1s")).stderr).toContain("This host stays drained");
  await traffic.open("at the peer", "lb2");
  const before = await moves(released);
  expect(before).toContainEqual(expect.objectContaining({ state: "draining", remaining: 31 }));

  await replaceAgent(lan, "lb1", current);
  expect(await moves(current)).toMatchObject(before);
  expect(await lan.listed("lb1")).toMatchObject({ drained: true, holdsHere: false, connectionsHere: 31 });
  await traffic.close("old");
  expect(await floating(current, "drain")).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("31 connections survived"),
  });
  await resume(lan, "lb1");
  await lan.untilHeldBy("lb1");
  await traffic.open("new", "lb1");
  await (await handOver(lan, "lb1")).kill("SIGINT");
  await traffic.close("at the peer");

  await lan.kill("agent-lb1", "SIGTERM");
  const { stderr } = await lan.baton("lb1", "agent", "--cleanup", "--config", join(lan.directory("lb1"), "agent.yaml"));
  expect(stderr).toMatch(/this host is drained.*still drains 10.0.1.100, so the removal breaks 31 connections/s);
}
