/** `baton/testing` as users get it: its types, the example suites, and starts that fail. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { BatonCluster } from "../../../src/sdk/testing/testing.ts";
import { repositoryRoot } from "../../check/files.ts";
import { type Outcome, PackedPackage } from "../../support/packed-package.ts";
import { image, leftovers, loadDownloads, output } from "../docker.ts";

describe("baton/testing", () => {
  let installed: PackedPackage;

  beforeAll(async () => {
    await loadDownloads();
    installed = await PackedPackage.create();
    await installed.copyExamples();
    const build = 'await (await import("baton/testing")).BatonCluster.buildImage()';
    expect(await installed.run(process.execPath, ["--input-type=module", "-e", build])).toMatchObject({ code: 0 });
  });
  afterAll(() => installed?.[Symbol.dispose]());

  async function runExample(change: (text: string) => string): Promise<Outcome> {
    const file = join(installed.directory, "changed.spec.mjs");
    writeFileSync(
      file,
      change(readFileSync(join(installed.directory, "examples/testcontainers/remap.spec.mjs"), "utf8")),
    );
    const vitest = join(repositoryRoot, "node_modules/vitest/vitest.mjs");
    return await installed.run(process.execPath, [vitest, "run", file], { NO_COLOR: "1" });
  }

  it("has types with which the example compiles", async () => {
    await expect(installed.compile("examples/testcontainers/first-remap.ts")).resolves.toBeUndefined();
  });

  it("fails the example suite if the remap breaks the connection", async () => {
    const { stdout, stderr } = await runExample((text) => text.replace("follow: true", "follow: false"));
    expect(stdout, stderr).toContain("1 failed | 2 passed");
    expect(stderr).toContain("ECONNRESET");
  });

  it("passes the example suite of version 0.5.0", async () => {
    const released = await output("git", "show", "09e86b60:docs/examples/remap.spec.mjs");
    const { stdout, stderr } = await runExample(() => released);
    expect(stdout, stderr).toContain("2 passed (2)");
  });

  it("removes what it has started if the cluster is not ready in time", async () => {
    const cluster = new BatonCluster(image).withInstances("vm-a").withStartupTimeout(1);
    await expect(cluster.start()).rejects.toThrow(/^the cluster is not ready after 1 ms: \w/);
    expect(await leftovers()).toEqual([]);
  });
});
