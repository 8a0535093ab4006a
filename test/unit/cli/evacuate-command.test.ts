/** `baton evacuate` as a process. It reads the lists of a real leader, which has simulated nodes. */
import { expect, test } from "vitest";
import type { RemapPolicy } from "../../../src/api/policy.ts";
import type { AddressQuery, RemapQuery } from "../../../src/api/requests.ts";
import { InventoryServiceService } from "../../../src/gen/baton/v1/inventory.ts";
import { RemapServiceService } from "../../../src/gen/baton/v1/remap.ts";
import { addressToProto, instanceToProto } from "../../../src/rpc/codec/inventory-codec.ts";
import { remapToProto } from "../../../src/rpc/codec/remap-codec.ts";
import { streamHandler, unaryHandler } from "../../../src/rpc/server/handler.ts";
import { serveGrpc } from "../../../src/rpc/server/server.ts";
import { type FakeCluster, publicA } from "../../support/fake-cluster.ts";
import { openWatched } from "../../support/watched-cluster.ts";
import { socketDirectory } from "../rpc/fake-remaps.ts";
import { baton, type Ran } from "./baton.ts";

/** The cluster stands still until a remap is watched. Then vm-a's connections end, and the remap completes. */
async function evacuate(cluster: FakeCluster, line: string): Promise<Ran> {
  const bugs: unknown[] = [];
  const onBug = (error: unknown) => bugs.push(error);
  const list = <Query, Item>(
    field: string,
    items: (query: Query) => readonly Item[],
    encode: (item: Item) => unknown,
  ) =>
    unaryHandler(
      async (query: Query) => ({ ok: true, value: { [field]: items(query).map(encode), nextPageToken: "" } }),
      onBug,
    );
  const inventory = {
    listAddresses: list("addresses", (query: AddressQuery) => cluster.inventory.addresses(query).items, addressToProto),
    listInstances: list("instances", () => cluster.inventory.instances().items, instanceToProto),
  };
  const remaps = {
    listRemaps: list("remaps", ({ openOnly }: RemapQuery) => cluster.remaps.list(undefined, openOnly), remapToProto),
    watchRemap: streamHandler(async function* ({ id }: { id: string }) {
      yield remapToProto(cluster.remap(id));
      cluster.node("vm-a").close(publicA);
      await cluster.until(() => cluster.remap(id).phase === "completed");
      yield remapToProto(cluster.remap(id));
    }, onBug),
  };
  using directory = socketDirectory();
  const endpoint = directory.endpoint("c.sock");
  await using _server = await serveGrpc({
    endpoints: [endpoint],
    signal: new AbortController().signal,
    services: [
      [InventoryServiceService, inventory],
      [RemapServiceService, remaps],
    ],
  });
  const ran = await baton(["evacuate", ...line.split(" ")], { BATON_ENDPOINT: endpoint });
  expect(bugs).toEqual([]);
  return ran;
}

/** An address moves from vm-a to vm-b, and the remap has reached this phase. */
async function moving(phase: "preparing" | "draining", policy: Partial<RemapPolicy> = {}): Promise<FakeCluster> {
  const cluster = await openWatched({ instances: 3 });
  const target = cluster.node("vm-b");
  if (phase === "preparing") target.onApply = () => cluster.disconnect(target);
  const { id } = await cluster.created(publicA, "vm-b", policy);
  await cluster.until(() => cluster.remap(id).phase === phase);
  return cluster;
}

test.each([
  ["is a relay", "draining", { steer: "source" }, "vm-a", "end the relay first"],
  ["becomes a relay", "preparing", { steer: "source" }, "vm-a", "makes vm-a the relay"],
  ["has only a port of an address", "draining", { ports: ["tcp/443"] }, "vm-b", "move the ports first"],
  ["is about to get an address", "preparing", {}, "vm-b", `is moving ${publicA} to vm-b`],
] as const)("an instance that %s is not evacuated", async (_what, phase, policy, instance, message) => {
  const ran = await evacuate(await moving(phase, policy), `${instance} --dry-run`);
  expect(ran).toMatchObject({ code: 3, err: expect.stringContaining(message) });
});

test("--wait completed waits for a drain that has begun before", async () => {
  const ran = await evacuate(await moving("draining"), "vm-a --wait completed");
  const out = `${publicA} → vm-b: draining\n${publicA} → vm-b: completed\n`;
  expect(ran).toMatchObject({ code: 0, out: expect.stringContaining(out) });
});

test("an instance that drains gets no address, unless --to names it", async () => {
  const cluster = await moving("draining");
  const targets = async (line: string): Promise<string[]> => {
    const { moves } = JSON.parse((await evacuate(cluster, `${line} --dry-run --json`)).out);
    return moves.map(({ target }: { target: string }) => target);
  };
  expect(await targets("vm-b")).not.toContain("vm-a");
  expect(await targets("vm-b --to vm-a vm-c")).toContain("vm-a");
});
