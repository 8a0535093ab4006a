/** A small cluster from the package, with little memory at its first host. */
import { expect, it } from "vitest";
import { Installation } from "../../bench/floating/installation.ts";
import { address, startSmallCluster } from "../../bench/footprint/small-cluster.ts";
import { MemoryGroup } from "./memory-group.ts";

const name = "baton-t-small";
/** Room for the code and data of Node.js 26, which take 121 MB. The rest of its file is symbols, which the kernel never loads. */
const nodeBytes = 127_000_000;
/** A group does not pay for files that are in memory already. So the limit leaves room for the whole program of Node.js. */
const limitBytes = 512_000_000 - nodeBytes;
const count = 10_000;

it("the first host is the source and then the target of a remap of 10,000 connections within 512 MB", {
  timeout: 900_000,
}, async ({ signal }) => {
  using installation = new Installation();
  installation.build();
  await using group = new MemoryGroup(name, limitBytes);
  const first = { wrapper: group.wrapper };
  await using cluster = await startSmallCluster({ name, checkout: installation.directory, first, signal });
  await cluster.serve();
  for (const [source, target] of [
    ["vm-a", "vm-b"],
    ["vm-b", "vm-a"],
  ] as const) {
    await cluster.client.open({ group: source, kind: "echo", to: address, count });
    const remap = ["remap", address, "--to", target, "--yes", "--linger", "200ms", "--wait", "draining"];
    const { id } = await cluster.done<{ id: string }>("vm-a", remap, first);
    await cluster.expectAlive(source, source);
    await cluster.client.close(source);
    await cluster.done("vm-a", ["remaps", "watch", id], first);
  }
  expect(await cluster.eventually("vm-a", ["status"], first)).toMatchObject({ health: "healthy" });
  console.log(`the peak was ${Math.round(group.peakBytes / 1e6)} of ${Math.round(limitBytes / 1e6)} MB`);
  expect(group.kills).toBe(0);
});
