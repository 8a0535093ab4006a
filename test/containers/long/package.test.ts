/** The program of docs/containers.md, compiled against the npm package, starts a cluster and uses its API. */
import { describe, expect, it } from "vitest";
import { BatonCluster } from "../../../src/sdk/testing/testing.ts";
import { PackedPackage } from "../../support/packed-package.ts";
import { image, leftovers } from "../docker.ts";

describe("baton/testing", () => {
  it("moves an address for a program that has only the published package", async () => {
    using installed = await PackedPackage.create();
    const program = await installed.compile("first-remap.ts", "docs/containers.md");
    expect(await installed.run(process.execPath, [program])).toEqual({
      code: 0,
      stdout: "vm-b\n203.0.113.10 vm-b\n",
      stderr: "",
    });
    expect(await leftovers()).toEqual([]);
  });

  it("removes what it has started if the cluster is not ready in time", async () => {
    const cluster = new BatonCluster(image).withInstances("vm-a").withStartupTimeout(1);
    await expect(cluster.start()).rejects.toThrow(/^the cluster is not ready after 1 ms: \w/);
    expect(await leftovers()).toEqual([]);
  });
});
