/**
 * Measures the start of the default cluster, in turn with the module and the image of an earlier commit. As root:
 *
 *   sh test/containers/engine/run
 *   sh test/containers/engine/run --release COMMIT
 *   sh test/containers/engine/run bin/node test/containers/start-time.ts COMMIT [PAIRS]
 */
import { symlinkSync } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BatonCluster } from "../../src/sdk/testing/testing.ts";
import { compare, type Pair } from "../bench/ratio.ts";
import { repositoryRoot } from "../check/files.ts";
import { image, load, output } from "./docker.ts";

async function startMs(cluster: BatonCluster): Promise<number> {
  const beginMs = performance.now();
  await using _started = await cluster.withAddress("203.0.113.10", "vm-a").start();
  return Math.round(performance.now() - beginMs);
}

const [commit = "", count = "5"] = process.argv.slice(2);
await load(`baton-${commit}.tar`);
await using checkout = await mkdtempDisposable(join(tmpdir(), "baton-peer-"));
await output("sh", "-c", 'git archive "$0" src package.json | tar -x -C "$1"', commit, checkout.path);
symlinkSync(join(repositoryRoot, "node_modules"), join(checkout.path, "node_modules"));
const earlier: { BatonCluster: typeof BatonCluster } = await import(join(checkout.path, "src/sdk/testing/testing.ts"));

const pairs: Pair[] = [];
while (pairs.length < Number(count)) {
  const subject = await startMs(new BatonCluster(image));
  const peer = await startMs(new earlier.BatonCluster(`${image}:${commit}`));
  pairs.push({ subject, peer });
  process.stdout.write(`this checkout ${subject} ms, ${commit} ${peer} ms\n`);
}
process.stdout.write(`${JSON.stringify(compare(pairs))}\n`);
