/** Judges the simulated cluster with the code of `baton status`. The trackers and the copies of the store are models. */
import { troubleLists, troublesIn } from "../../../src/core/api/cause.ts";
import type { ControlStatus, ServiceStatus } from "../../../src/core/api/status.ts";
import type { InstanceView } from "../../../src/core/api/views.ts";
import type { NodeFacts } from "../../../src/core/status/facts.ts";
import { type Judgement, judge } from "../../../src/core/status/judge.ts";
import type { World } from "./world.ts";

const allRows = { pageSize: 100, pageToken: "" };

/** For a cluster without open remaps. Undefined if it is healthy. */
export async function illnessOf(world: World): Promise<string | undefined> {
  if (world.storeServer.isStuck) return "the store accepts no writes";
  const { health, findings } = await world.clock.finish("the leader's lists", judgementOf(world));
  return health === "healthy" ? undefined : `the cluster is ${health}: ${findings.map(({ text }) => text).join(" ")}`;
}

export async function judgementOf(world: World): Promise<Judgement> {
  const nodes = await nodesOf(world);
  const unused = { isPartial: false, access: undefined, natsUpgradeAdvice: "" };
  return judge({ ...unused, nowMs: world.clock.nowMs(), control: controlOf(world), nodes });
}

async function nodesOf(world: World): Promise<NodeFacts | undefined> {
  const [leader] = world.leaders;
  const instances = await leader?.coordinator.listInstances(allRows);
  const gateways = await leader?.coordinator.listGateways();
  if (!instances?.ok || !gateways?.ok) return undefined;
  const { items } = instances.value;
  const full = items
    .filter(({ name, addresses }) => addresses.length >= (world.agentNamed(name)?.ownAddresses.length ?? 0))
    .map(({ name }) => name);
  const judged = items.map((instance) => withoutLayoutTroubles(instance, world.layout, full));
  return { instances: judged, gateways: gateways.value, openRemaps: [] };
}

/**
 * Status rightly asks for another standby if each one holds the address, or has no free private address (`full`). No recovery
 * can change that.
 */
function withoutLayoutTroubles(
  instance: InstanceView,
  { addresses }: World["layout"],
  full: readonly string[],
): InstanceView {
  const expected = addresses
    .filter(({ standbys }) => standbys.every((name) => name === instance.name || full.includes(name)))
    .map(({ address }) => `${address} has no healthy standby: name one`);
  const troubles = troublesIn(instance).filter(({ text }) => !expected.some((start) => text.startsWith(start)));
  return { ...instance, troubleCauses: [], ...troubleLists(troubles) };
}

function controlOf(world: World): ControlStatus {
  const { leaders, coordinators, store } = world;
  const leader = leaders[0]?.name ?? "";
  const services = [...coordinators.values()].map(({ name, hasCrashed, coordinator }): ServiceStatus => {
    const state = hasCrashed ? "dead" : coordinator.settled ? "ready" : "not-ready";
    return { name, role: "coordinator", address: name, state, version: "", trouble: world.troubleOf(name) };
  });
  return {
    coordinator: leader,
    leader,
    storeTrouble: "",
    services,
    shards: [{ shards: 1, assigned: ["tracker"], serving: ["tracker"] }],
    natsServers: [],
    streams: [{ name: "KV_baton", wanted: 1, current: store.isUp ? ["store"] : [], behind: [] }],
    brokenPaths: leaders[0]?.coordinator.leader?.cluster.reach?.table.paths ?? [],
    authorityExpiresAtMs: 0,
  };
}
