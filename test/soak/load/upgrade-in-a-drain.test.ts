/** Agents of the last release have chains for each address, which this version replaces by look-ups. */
import { readFileSync } from "node:fs";
import { expect, it, vi } from "vitest";
import { releases, unpackCheckout } from "../../support/checkout.ts";
import { holdConnections, startCrowdedCluster, untilServedBy } from "../../system/many-addresses/crowded-cluster.ts";
import { untilMoved } from "../../system/many-addresses/drain.ts";
import { launchReleased, startReleased } from "../../system/released-service.ts";

it("agents that are upgraded in a drain of 0.6.0, and go back, keep the connections of six addresses (D46)", {
  timeout: 500_000,
}, async () => {
  using released = await unpackCheckout(releases["0.6.0"]);
  await using cluster = await startCrowdedCluster("lan", 6);
  const { lab, addresses } = cluster;
  const client = lab.fixture.client();
  for (const host of ["vm-a", "vm-b"]) {
    await lab.kill(host);
    await lab.fixture.nft(host, "flush ruleset");
    await startReleased(lab, released, `agent-${host}`);
  }
  const lostAtSource = await holdConnections(client, addresses);
  await untilMoved(lab, await lab.calls.drain({ source: "vm-a" }), addresses.length);
  await untilServedBy("vm-b", client, addresses);
  const lostAtTarget = await holdConnections(client, addresses);

  for (const host of ["vm-b", "vm-a"]) {
    const ruleset = () => lab.fixture.exec(host, "nft", "list", "ruleset");
    expect(await ruleset()).not.toContain("vmap @");
    await lab.restart(host);
    await lab.connected(host);
    await expect.poll(ruleset, { timeout: 30_000 }).toContain("vmap @");
    expect([await lostAtSource("vm-a"), await lostAtTarget("vm-b")]).toEqual([[], []]);
  }
  await untilMoved(lab, await lab.calls.drain({ source: "vm-a", resume: true }), addresses.length);
  await untilServedBy("vm-a", client, addresses);
  expect([await lostAtSource("vm-a"), await lostAtTarget("vm-b")]).toEqual([[], []]);

  for (const host of ["vm-b", "vm-a"]) {
    const ruleset = () => lab.fixture.exec(host, "nft", "list", "ruleset");
    // The operator first forgets the step before a downgrade, and then recovers as docs/upgrading.md says.
    await lab.kill(host);
    await using _failing = launchReleased(lab, released, `agent-${host}`);
    const log = () => readFileSync(lab.fixture.lab.directory.log(`agent-${host}`), "utf8");
    await expect.poll(log, { timeout: 30_000 }).toContain("Device or resource busy");
    expect([await lostAtSource("vm-a"), await lostAtTarget("vm-b")]).toEqual([[], []]);
    expect(await ruleset()).toContain("vmap @");
    vi.stubEnv("BATON_VERDICT_MAPS", "false");
    await lab.restart(host);
    vi.unstubAllEnvs();
    await expect.poll(ruleset, { timeout: 30_000 }).not.toContain("vmap @");
    expect([await lostAtSource("vm-a"), await lostAtTarget("vm-b")]).toEqual([[], []]);
    await startReleased(lab, released, `agent-${host}`);
    expect([await lostAtSource("vm-a"), await lostAtTarget("vm-b")]).toEqual([[], []]);
  }
  await untilServedBy("vm-a", client, addresses);
});
