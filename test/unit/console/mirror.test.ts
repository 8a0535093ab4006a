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
