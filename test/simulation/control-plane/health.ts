/** Judges the simulated cluster with the code of `baton status`. The trackers and the copies of the store are models. */
import type { ControlStatus, ServiceStatus } from "../../../src/core/api/status.ts";
import { type InstanceView, noStandbyText } from "../../../src/core/api/views.ts";
import type { NodeFacts } from "../../../src/core/status/facts.ts";
import { judge } from "../../../src/core/status/judge.ts";
import type { World } from "./world.ts";

const allRows = { pageSize: 100, pageToken: "" };

/** For a cluster without open remaps. Undefined if it is healthy. */
export async function illnessOf(world: World): Promise<string | undefined> {
  if (world.storeServer.isStuck) return "the store accepts no writes";
  const nodes = await world.clock.finish("the leader's lists", nodesOf(world));
  const unused = { isPartial: false, access: undefined, natsUpgradeAdvice: "" };
  const { health, findings } = judge({ ...unused, nowMs: world.clock.nowMs(), control: controlOf(world), nodes });
  return health === "healthy" ? undefined : `the cluster is ${health}: ${findings.map(({ text }) => text).join(" ")}`;
}

async function nodesOf({ leaders: [leader], layout }: World): Promise<NodeFacts | undefined> {
  const instances = await leader?.coordinator.listInstances(allRows);
  const gateways = await leader?.coordinator.listGateways();
  if (!instances?.ok || !gateways?.ok) return undefined;
  const judged = instances.value.items.map((instance) => withoutLayoutTroubles(instance, layout));
  return { instances: judged, gateways: gateways.value, openRemaps: [] };
}

/** Status rightly asks for another standby if the only one holds the address. No recovery can change that. */
function withoutLayoutTroubles(instance: InstanceView, { addresses }: World["layout"]): InstanceView {
  const expected = addresses
    .filter(({ standbys }) => standbys.length === 1 && standbys[0] === instance.name)
    .map(({ address }) => `${address} ${noStandbyText}: name one`);
  const troubles = (instance.troubles ?? []).filter((text) => !expected.some((start) => text.startsWith(start)));
  return { ...instance, troubles };
}

function controlOf({ leaders, coordinators, store, storeServer, layout }: World): ControlStatus {
  const leader = leaders[0]?.name ?? "";
  const services = [...coordinators.values()].map(({ name, hasCrashed, coordinator }): ServiceStatus => {
    const state = hasCrashed ? "dead" : coordinator.settled ? "ready" : "not-ready";
    const trouble = name === layout.coordinators[0] ? storeServer.trouble : undefined;
    return { name, role: "coordinator", address: name, state, version: "", trouble };
  });
  return {
    coordinator: leader,
    leader,
    storeTrouble: "",
    services,
    shards: [{ shards: 1, assigned: ["tracker"], serving: ["tracker"] }],
    natsServers: [],
    streams: [{ name: "KV_baton", wanted: 1, current: store.isUp ? ["store"] : [], behind: [] }],
    authorityExpiresAtMs: 0,
  };
}
