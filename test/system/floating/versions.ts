/** A pair whose agents change between a released version and this one, under live connections. */
import { join } from "node:path";
import { beforeAll, expect } from "vitest";
import { DrainRequestFile } from "../../../src/floating/planned/drain-request.ts";
import { repositoryRoot } from "../../check/files.ts";
import { type Release, releases, unpackCheckout } from "../../support/checkout.ts";
import { until } from "../lab-fixture.ts";
import { Lan } from "./lan.ts";
import { configOf, untilReadiness } from "./readiness.ts";
import { withinMs } from "./site.ts";
import { Traffic } from "./traffic.ts";

export const current: string = join(repositoryRoot, "bin/baton");

/** Unpacks the version for the tests of a file. The result returns its program. */
export function useRelease(version: Release): () => string {
  let program = "";
  beforeAll(async () => {
    const checkout = await unpackCheckout(releases[version]);
    program = join(checkout.root, "bin/baton");
    return () => checkout[Symbol.dispose]();
  });
  return () => program;
}

export async function install(released: string, lan: Lan, host: string, peer: string, channel: string): Promise<void> {
  const options = ["--peer", lan.own(peer), "--channel", channel, "--directory", lan.directory(host)];
  expect(await lan.run(host, released, "floating", "add", lan.address, ...options)).toMatchObject({ code: 0 });
  lan.startAgent(host, released);
  await lan.serve(host, { bound: true });
  await lan.untilHealthy(host);
}

export async function replaceAgent(lan: Lan, host: string, program: string): Promise<void> {
  await lan.kill(`agent-${host}`, "SIGTERM");
  const earlier = lan.log(`agent-${host}`).length;
  lan.startAgent(host, program);
  await expect.poll(() => lan.log(`agent-${host}`).slice(earlier), { timeout: withinMs }).toContain("agent started");
  // The released versions lack this set.
  expect(lan.sh(host, "nft --terse list sets").includes("set screened ")).toBe(program === current);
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
