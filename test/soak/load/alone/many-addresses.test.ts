/**
 * A drain and a resume of many addresses, with real agents. Each address has a connection from before the drain and one from before
 * the resume, and all stay open. DRAIN_ADDRESSES sets another number of addresses.
 */

import { expect, test } from "vitest";
import { movesMax } from "../../../../src/core/api/evacuation.ts";
import { until } from "../../../support/until.ts";
import { serveFromContainers } from "../../../system/many-addresses/containers.ts";
import { holdConnections, startCrowdedCluster, untilServedBy } from "../../../system/many-addresses/crowded-cluster.ts";
import { untilMoved } from "../../../system/many-addresses/drain.ts";
import { withinMs } from "../../../system/operated-lab.ts";

const sized = (count: number): number => Number(process.env["DRAIN_ADDRESSES"] ?? count);

test.each([
  { way: "on a LAN", count: sized(movesMax), edge: "lan", hasContainers: false },
  { way: "behind gateways", count: sized(200), edge: "gateways", hasContainers: false },
  { way: "through a tunnel", count: sized(200), edge: "tunnel", hasContainers: false },
  { way: "with containers", count: sized(200), edge: "lan", hasContainers: true },
] as const)(
  "$count addresses $way drain and resume without a pause, and no connection breaks (V11)",
  { timeout: 1_800_000 },
  async ({ count, edge, hasContainers }) => {
    await using cluster = await startCrowdedCluster(edge, count);
    const { lab, addresses } = cluster;
    const { fixture, calls } = lab;
    await using _containers = hasContainers ? await serveFromContainers(fixture) : undefined;
    const serverAt = (host: string): string => (hasContainers ? `container-${host}` : host);
    const client = fixture.client();

    const lostAtSource = await holdConnections(client, addresses);
    const drain = { source: "vm-a", to: ["vm-b"] };
    await until("vm-b to report its servers", withinMs, () => calls.planDrain(drain).then(Boolean, () => false));
    await untilMoved(lab, await calls.drain(drain), count);
    const tunnels = (await calls.listRemaps({ openOnly: true })).filter(({ channel }) => channel?.kind !== "direct");
    expect(tunnels).toHaveLength(edge === "tunnel" ? count : 0);
    await untilServedBy(serverAt("vm-b"), client, addresses);
    expect(await lostAtSource(serverAt("vm-a"))).toEqual([]);

    const lostAtTarget = await holdConnections(client, addresses);
    const resume = await calls.drain({ source: "vm-a", resume: true });
    await untilMoved(lab, resume, count);
    await untilServedBy(serverAt("vm-a"), client, addresses);
    expect([await lostAtSource(serverAt("vm-a")), await lostAtTarget(serverAt("vm-b"))]).toEqual([[], []]);

    await lostAtTarget.close();
    await until(
      "the resume to complete",
      5 * withinMs,
      async () => (await calls.getEvacuation(resume.id)).phase === "completed",
    );
    expect(await lostAtSource(serverAt("vm-a"))).toEqual([]);
  },
);
