/** The undo of a cluster's drain on a real kernel: by the leader, and by the command beside hosts of version 0.7.0. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { releases, unpackCheckout } from "../../support/checkout.ts";
import { startReleased } from "../../system/released-service.ts";
import { ClusterSite } from "../../system/unfit/cluster-site.ts";
import { Scene } from "../../system/unfit/scene.ts";
import { http } from "../../system/unfit/services.ts";

let site: ClusterSite;

beforeAll(async () => {
  site = await ClusterSite.start("lan", "undo");
});
afterAll(() => site?.[Symbol.asyncDispose]());

/** A user has cordoned the source, and the target's firewall drops the clients. */
async function expectUndone(): Promise<void> {
  const { source, target, client, clientsNetwork, lab } = site;
  await using scene = new Scene(site, http);
  await Promise.all(scene.hosts.map((host) => scene.startServer(host)));
  await lab.calls.cordonInstance(source);
  await scene.visit(client);
  await scene.filter(target, "inet", "input", `ip saddr ${clientsNetwork} ct state new tcp dport 80 drop`);
  await site.untilKnown();
  const { code, text } = await site.baton("drain", source, "--to", target);
  expect([code, text]).toEqual([1, expect.stringContaining("has undone the drain")]);
  expect(await site.ask(http), text).toBe(source);
  const instance = (await lab.calls.listInstances()).find(({ name }) => name === source);
  expect([instance?.cordoned, instance?.drained]).toEqual([true, undefined]);
  await site.stopServers();
}

it("the leader brings the address back, and keeps a user's cordon (V50)", expectUndone);

it("a leader of version 0.7.0 reads that undo, and the command undoes the next drain by itself (V14)", async () => {
  using released = await unpackCheckout(releases["0.7.0"]);
  await site.reset("cut");
  for (const service of ["coordinator1", `agent-${site.source}`, `agent-${site.target}`])
    await startReleased(site.lab, released, service);
  await site.untilBack(site.target);
  await expectUndone();
});
