/**
 * One row of the table. The rule: `baton status` names the cause while it lasts. Afterwards the cluster becomes healthy, by
 * itself or by the one command that status gives. The address has one holder, and the clients keep their connections.
 */
import { expect, vi } from "vitest";
import { hostNameOf } from "../../../src/core/api/control-host.ts";
import { address, instances, patiently, type Site } from "./site.ts";
import type { Role, Row, Trouble } from "./trouble.ts";

/** Returns the time from the end of the trouble until the cluster was healthy, or status gave the command. */
export async function runRow(site: Site, trouble: Trouble, role: Role): Promise<number> {
  const { cluster } = site;
  const row = await rowOf(site, trouble, role);
  const failsOver = trouble.failsOver?.(row) ?? false;
  await cluster.connect("before", address);
  await cluster.expectAlive("before", row.holder);

  await trouble.begin(row);
  const begunMs = performance.now();
  await vi.waitFor(async () => {
    const texts = (await site.status(row.observer)).findings.map(({ text }) => text).join("\n");
    expect(texts, `status must name the cause, and says: ${texts}\n`).toMatch(trouble.cause(row));
  }, patiently);
  console.log(`${trouble.name} at the ${role}: named after ${Math.round(performance.now() - begunMs)} ms`);
  await trouble.meanwhile?.(row);
  const server = await connectMeanwhile(site, failsOver);
  await trouble.end?.(row);
  const recoveryMs = await recovery(row, trouble, trouble.end ? performance.now() : begunMs);

  if (!failsOver) {
    expect(server).toBe(row.holder);
    await cluster.expectAlive("before", row.holder);
  }
  await cluster.expectAlive("meanwhile", server);
  await endGroup(site, "before");
  await trouble.afterwards?.(row);
  await site.settled();
  expect(await onlyHolder(site)).toBe(server);
  await expectRemap(site, server);
  return recoveryMs;
}

async function rowOf(site: Site, trouble: Trouble, role: Role): Promise<Row> {
  const { leader = "" } = await site.settled();
  const holder = await onlyHolder(site);
  const standby = otherThan(holder);
  const host = { "control host": hostNameOf(leader), holder, standby }[role];
  const observer = site.controlHosts.find((other) => other !== host) ?? (trouble.silencesHost ? holder : host);
  return { site, role, host, holder, standby, observer };
}

/** The kernels and the leader must agree. */
async function onlyHolder(site: Site): Promise<string> {
  const listed = await site.cluster.eventually<{ address: string; instance: string }[]>("c1", ["addresses"]);
  const holder = listed.find((one) => one.address === address)?.instance ?? "";
  await expect.poll(() => site.holders(), patiently).toEqual([holder]);
  return holder;
}

/** Returns the instance that serves the new connections. Only a failover allows a second attempt. */
async function connectMeanwhile(site: Site, failsOver: boolean): Promise<string> {
  const attempt = async (): Promise<string> => {
    await endGroup(site, "meanwhile");
    const [opened] = await site.cluster.client.open({ group: "meanwhile", kind: "echo", to: address, count: 5 });
    const [server = ""] = Object.keys(opened?.servers ?? {});
    await site.cluster.expectAlive("meanwhile", server);
    return server;
  };
  return await (failsOver ? vi.waitFor(attempt, patiently) : attempt());
}

async function recovery(row: Row, trouble: Trouble, sinceMs: number): Promise<number> {
  let advisedMs: number | undefined;
  await vi.waitFor(async () => {
    const status = await row.site.status(row.observer);
    const answeredMs = performance.now();
    if (advisedMs === undefined && (await trouble.remedy?.(row, status))) advisedMs = answeredMs;
    expect(status.health, `after the trouble: ${JSON.stringify(status.findings)}`).toBe("healthy");
  }, patiently);
  return Math.round((advisedMs ?? performance.now()) - sinceMs);
}

/** Shows that "healthy" is true: a remap keeps the connections that began during the trouble, and completes. */
async function expectRemap(site: Site, holder: string): Promise<void> {
  const options = ["--yes", "--linger", "200ms", "--wait", "draining"];
  await site.cluster.done("c1", ["remap", address, "--to", otherThan(holder), ...options]);
  await site.cluster.expectAlive("meanwhile", holder);
  await endGroup(site, "meanwhile");
  await site.settled();
}

async function endGroup({ cluster }: Site, group: string): Promise<void> {
  await cluster.client.reset(group);
  await cluster.client.forget(group);
}

function otherThan(instance: string): string {
  return instances.find((other) => other !== instance) ?? "";
}
