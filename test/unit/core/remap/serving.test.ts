/** What a remap says about the ports of its target. Simulated nodes without a kernel. */
import { expect, it } from "vitest";
import { type RemapRecord, type RemapState, takeUp } from "../../../../src/core/remap/record.ts";
import { bindingWaits, noteServing } from "../../../../src/core/remap/serving.ts";
import type { Context } from "../../../../src/core/remap/transition.ts";
import type { HostPorts } from "../../../../src/core/serving/judge.ts";
import { type FakeCluster, publicA } from "../../../support/fake-cluster.ts";
import { openWatched } from "../../../support/watched-cluster.ts";
import { hostWith, worldOf } from "../serving/hosts.ts";

const web = hostWith(["tcp/80 0.0.0.0", "tcp/443 0.0.0.0"]);

function listen(cluster: FakeCluster, name: string, { listeners, latePorts }: HostPorts): void {
  Object.assign(cluster.node(name), { listeners, latePorts }).report();
}

async function draining(target: HostPorts): Promise<{ cluster: FakeCluster; id: string }> {
  const cluster = await openWatched({ instances: 2, gateways: 1 });
  listen(cluster, "vm-a", web);
  listen(cluster, "vm-b", target);
  await cluster.settle();
  const { id } = await cluster.created(publicA, "vm-b");
  await cluster.until(() => cluster.remap(id).phase === "draining", 1);
  return { cluster, id };
}

async function resultOf(cluster: FakeCluster, id: string): Promise<readonly string[] | undefined> {
  cluster.node("vm-a").close(publicA);
  await cluster.until(() => cluster.remap(id).phase === "completed");
  return cluster.remap(id).warnings;
}

it("warns about ports without a connection, also under a new leader that never saw the source's server (R22)", async () => {
  const { cluster, id } = await draining(hostWith([]));
  listen(cluster, "vm-a", hostWith([]));
  cluster.lead();
  cluster.connectAll();
  expect(await resultOf(cluster, id)).toEqual(["vm-a serves tcp/80, tcp/443, but nothing listens there at vm-b"]);
});

it("names a server at another address (R27)", async () => {
  const { cluster, id } = await draining(hostWith(["tcp/80 0.0.0.0", `tcp/443 ${publicA}`]));
  expect(await resultOf(cluster, id)).toEqual([expect.stringMatching(/tcp\/443, .* listens at 203.0.113.10$/)]);
});

it("ends without a warning if a script has started the server after the flip (R27)", async () => {
  const { cluster, id } = await draining(hostWith([]));
  listen(cluster, "vm-b", web);
  expect(await resultOf(cluster, id)).toBeUndefined();
});

it("does not warn about a target that reports no listeners (R27)", async () => {
  const { cluster, id } = await draining({});
  expect(await resultOf(cluster, id)).toBeUndefined();
});

it("waits for a server that binds the address late, and warns after 6 s without it (R27)", async () => {
  const { cluster, id } = await draining({});
  const stored = cluster.stored().get(id) as RemapRecord;
  const begun = takeUp({ ...stored, edge: { name: "lan", onHost: true }, servedPorts: ["udp/53"] }, false);
  const noted = (state: RemapState, monotonicMs: number, ...listeners: readonly string[]): RemapState => {
    const world = worldOf({ "vm-b": hostWith(listeners, ["udp/53"]) });
    const context = { view: { world, later: { exists: false } }, now: { monotonicMs } };
    return noteServing(state, context as Context);
  };
  const said = (state: RemapState) => [...bindingWaits(state).map(({ what }) => what), ...(state.live.warnings ?? [])];
  const waiting = noted(begun, 1_000);
  expect(said(noted(waiting, 6_900))).toEqual([`to listen at udp/53 of ${publicA}`]);
  const overdue = noted(waiting, 7_000);
  expect(said(overdue)).toEqual(["vm-a serves udp/53, but nothing listens there at vm-b"]);
  for (const state of [waiting, overdue]) expect(said(noted(state, 8_000, `udp/53 ${publicA}`))).toEqual([]);
});
