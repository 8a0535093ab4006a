/** A provider whose API shows the target long before the packets move. A client opens short connections, and none may fail. */
import { expect } from "vitest";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { provider } from "../edges/provider.ts";
import { ClusterSite } from "./cluster-site.ts";
import { type Site, web, withinMs } from "./site.ts";

const visitEveryMs = 200;
/** They take longer than the driver's last call and the guard after it. */
const visitsDuringLag = 50;
const patiently = { timeout: 2 * withinMs, interval: 500 };
const visitors = new WeakMap<Site, Client>();

function fixtureOf(site: Site): ClusterSite["lab"]["fixture"] {
  if (!(site instanceof ClusterSite)) throw new TypeError("this row needs a cluster");
  return site.lab.fixture;
}

export async function delayPackets(site: Site, undo: AsyncDisposableStack): Promise<void> {
  const fixture = fixtureOf(site);
  await site.serve(site.target, web);
  await provider(fixture, { delayMs: 3_600_000 });
  const client = fixture.client();
  visitors.set(site, client);
  await client.visit(site.address, visitEveryMs);
  undo.defer(async () => {
    await provider(fixture, { delayMs: 0 });
    expect((await client.rest()).filter(({ failure }) => failure !== undefined)).toEqual([]);
  });
}

export async function movePackets(site: Site): Promise<void> {
  const fixture = fixtureOf(site);
  const isShown = async (): Promise<boolean> =>
    (await provider(fixture)).addresses.some(({ ip, holder, edge }) => ip === site.address && holder !== edge.in0);
  await expect.poll(isShown, patiently).toBe(true);
  const visits = async (): Promise<number> => (await visitors.get(site)?.report())?.visits.length ?? 0;
  await expect.poll(visits, patiently).toBeGreaterThan((await visits()) + visitsDuringLag);
  await provider(fixture, { arrive: site.address });
}
