import { expect, it, vi } from "vitest";
import { remapToProto } from "../../../src/cluster/rpc/codec/remap-codec.ts";
import { serveGrpc } from "../../../src/cluster/rpc/server/server.ts";
import { watchService } from "../../../src/cluster/rpc/server/watch-server.ts";
import { type ClusterChange, wholeTable } from "../../../src/core/api/cluster-change.ts";
import { accept } from "../../../src/core/api/result.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { ConsoleMirror } from "../../support/console-mirror.ts";
import { serveCluster } from "../cli/fake-cluster.ts";
import { fakeRemapService, socketDirectory } from "../cluster/rpc/fake-remaps.ts";
import { freshRemap } from "../cluster/rpc/remap-samples.ts";

const soon = <T>(read: () => T) => expect.poll(read, { timeout: 20_000 });
const instance = (name: string) => ({ name, connected: true, version: "1", privateAddresses: [], addresses: [] });

function serveLeader(endpoint: string, state: ClusterChange): Promise<AsyncDisposable> {
  async function* source(signal: AbortSignal): AsyncGenerator<ClusterChange> {
    for (; ; await systemClock.sleep(100, signal)) yield { addresses: wholeTable([]), ...state };
  }
  const get = async () => accept(remapToProto({ ...freshRemap, phase: "aborted", outcome: "aborted" }));
  const services = [watchService(source, systemClock, () => expect.unreachable()), fakeRemapService({ get })];
  return serveGrpc({ endpoints: [endpoint], services, signal: new AbortController().signal });
}

it("the console watches without polls, learns what it has missed between two leaders, and polls an older one", async () => {
  using directory = socketDirectory();
  const endpoint = directory.endpoint("leader");
  await using mirror = new ConsoleMirror([endpoint]);
  const polls = vi.spyOn(mirror.client, "listInstances");
  const shown = () => {
    const { notes, tables } = mirror.shown;
    const isLive = notes.isLoaded && notes.link?.fault === undefined;
    return [isLive, [...tables.instances.keys()].join(), tables.remaps.get(freshRemap.id)?.phase];
  };
  {
    await using _first = await serveLeader(endpoint, {
      instances: wholeTable([instance("x")]),
      remaps: wholeTable([freshRemap]),
    });
    await soon(shown).toEqual([true, "x", "preparing"]);
  }
  await soon(shown).toEqual([false, "x", "preparing"]);
  {
    await using _second = await serveLeader(endpoint, {
      instances: wholeTable([instance("y")]),
      remaps: wholeTable([]),
    });
    await soon(shown).toEqual([true, "y", "aborted"]);
  }
  expect(polls).not.toHaveBeenCalled();
  await using _older = await serveCluster(endpoint);
  await soon(() => shown().slice(0, 2)).toEqual([true, expect.stringContaining("vm-a")]);
});

it("the console does not call a cluster healthy while a new leader holds the instances back", async () => {
  using directory = socketDirectory();
  const endpoint = directory.endpoint("leader");
  await using mirror = new ConsoleMirror([endpoint]);
  const service = { name: "c1", address: "10.77.0.21", state: "ready", version: "1" } as const;
  const status = {
    ...{ coordinator: "c1", leader: "c1", storeTrouble: "", authorityExpiresAtMs: 0 },
    ...{ natsServers: [], shards: [{ shards: 1, assigned: ["c1"], serving: ["c1"] }] },
    streams: [{ name: "store", wanted: 1, current: ["c1"], behind: [] }],
    services: (["coordinator", "tracker"] as const).map((role) => ({ ...service, role })),
  };
  const common = { status, gateways: wholeTable([]), remaps: wholeTable([]) };
  const instances = wholeTable([instance("x")]);
  const shown = () => [mirror.shown.notes.counting, mirror.shown.notes.status?.health];
  {
    await using _first = await serveLeader(endpoint, { ...common, instances, counting: "complete" });
    await soon(shown).toEqual(["complete", "healthy"]);
  }
  const state: ClusterChange = { ...common, counting: "incomplete" };
  await using _second = await serveLeader(endpoint, state);
  await soon(shown).toEqual(["incomplete", undefined]);
  Object.assign(state, { instances });
  await soon(shown).toEqual(["incomplete", "healthy"]);
});
