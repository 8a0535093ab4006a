/** The chart and the image of the last release are replaced by this version's, under live connections. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { beforeAll, expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { eventually, type NodeName } from "../../kubernetes/cluster.ts";
import { documented } from "../../kubernetes/recipes.ts";
import { services } from "../../kubernetes/services.ts";
import type { Site } from "../../kubernetes/site.ts";
import { failures, Traffic } from "../../kubernetes/traffic.ts";
import { lastRelease, releases } from "../../support/checkout.ts";
import { drain } from "./events.ts";

/** For a build of the image, and for four rollouts. */
const timeoutMs = 900_000;
const commit = releases[lastRelease];
const oldImage = `baton:${commit}`;
const chart = "packaging/helm/baton";
const oldChart = `~/${chart}`;
const ownValues = "--set guard.replicas=3,guard.drainTimeoutSeconds=8,tunnelPort=7441";

/** Gives the cluster the image and the chart of the last release. */
async function fetchRelease({ cluster }: Site): Promise<void> {
  const build = ["test/containers/engine/run", "--release", commit];
  const { stdout } = await promisify(execFile)("sh", build, { cwd: repositoryRoot });
  await cluster.onAll(`ctr --namespace k8s.io images import ${stdout.trim().split("\n").at(-1)}`);
  await cluster.sh(`git archive ${commit} ${chart} | tar -x -C ~`);
}

async function deploy(site: Site, command: string, image: string): Promise<void> {
  await site.deploy(`IMAGE=${image}; ${command}`);
  const images = "kubectl get pods --namespace baton --output 'jsonpath={.items[*].spec.containers[*].image}'";
  await eventually(
    `three agents and three guards have the image ${image}`,
    async () => (await site.cluster.sh(images)) === Array(6).fill(image).join(" "),
  );
  await site.untilGuarded();
}

/** Begins and ends without a chart. */
async function upgradeFromRelease(site: Site): Promise<void> {
  const { cluster, speakers, view } = site;
  await site.settle();
  const kernels = await site.kernels();
  await using installed = new AsyncDisposableStack();
  installed.defer(() => site.uninstall());
  await deploy(site, `${documented("helm install").replace(chart, oldChart)} ${ownValues}`, oldImage);
  await using traffic = new Traffic(cluster.networkOf("client"), services);
  const openAndMove = async (...to: NodeName[]): Promise<void> => {
    await traffic.open(2, ["busy", "silent", "udp"]);
    // With ECMP, each node must get one of them.
    await traffic.open(30, ["idle"]);
    await site.untilClaimed(services);
    await speakers.runOn(...to);
    await traffic.flow();
  };
  await openAndMove("n2", "n3");

  const upgrade = `helm upgrade baton ${chart} --namespace baton --set image="$IMAGE"`;
  await deploy(site, `${upgrade} --reuse-values`, "baton");
  await openAndMove("n3");
  await deploy(site, "helm rollback baton --namespace baton", oldImage);
  await openAndMove("n2");
  await deploy(site, `${upgrade} --values ${oldChart}/values.yaml ${ownValues}`, "baton");
  await openAndMove("n1");
  expect(failures(await traffic.finish())).toEqual([]);

  // The guards need their new rights for this label, and must pass the new admission policy.
  await site.settle();
  expect(await cluster.sh("kubectl get validatingadmissionpolicybindings --output name")).toContain("baton");
  await using _drained = await drain(site);
  expect(view.label("n1", "baton/draining")).toBe("true");
  await installed.disposeAsync();
  await site.settle();
  expect(await site.kernels()).toEqual(kernels);
}

export function testUpgrade(site: () => Site): void {
  beforeAll(() => fetchRelease(site()), timeoutMs);
  it(
    "keeps connections in an upgrade with --reuse-values, a rollback, and an upgrade with its values.yaml",
    { timeout: timeoutMs },
    () => upgradeFromRelease(site()),
  );
}
