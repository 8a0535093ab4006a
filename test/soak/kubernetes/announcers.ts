/** Tests of how the installed chart works with the pods of the announcers. */
import { expect, it } from "vitest";
import { drainingLabel } from "../../../src/kubernetes/nodes.ts";
import { eventually, nodeNames } from "../../kubernetes/cluster.ts";
import { documented } from "../../kubernetes/recipes.ts";
import { named, services } from "../../kubernetes/services.ts";
import type { Site } from "../../kubernetes/site.ts";
import { excludeLabel } from "../../kubernetes/speakers.ts";
import { failures, Traffic } from "../../kubernetes/traffic.ts";
import { killAgents } from "./events.ts";

const service = named("kube-vip-cluster");

/** Changes the template of kube-vip's pods until the disposal. */
async function changeKubeVip({ cluster }: Site, spec: object): Promise<AsyncDisposable> {
  const wait = "kubectl rollout status daemonset/kube-vip";
  await cluster.sh(
    `kubectl patch daemonset kube-vip --patch '${JSON.stringify({ spec: { template: { spec } } })}'; ${wait}`,
  );
  return cluster.later(`kubectl rollout undo daemonset/kube-vip; ${wait}`);
}

/** Drains n1 while it has connections of kube-vip's Service. `check` runs while the guard waits for them. None may break. */
async function duringDrain(site: Site, check: () => Promise<void>): Promise<void> {
  const { cluster, speakers, view } = site;
  await site.untilGuarded();
  await speakers.runOn("n1");
  await speakers.runOn(...nodeNames);
  await using traffic = new Traffic(cluster.networkOf("client"), [service]);
  await traffic.open(2, ["busy"]);
  await site.untilClaimed([service]);
  await using _uncordon = cluster.later("kubectl uncordon n1");
  const observe = async (): Promise<void> => {
    await check();
    await traffic.flow();
    expect(site.podsOf("guard").map(({ spec }) => spec.nodeName)).toContain("n1");
    expect(failures(await traffic.finish())).toEqual([]);
  };
  await Promise.all([cluster.sh("kubectl drain n1 --ignore-daemonsets"), observe()]);
  await cluster.sh("kubectl uncordon n1");
  await eventually("the uncordon has removed the label", () => view.label("n1", drainingLabel) === undefined);
}

function untilEvent({ view }: Site, wanted: string, words: string): Promise<void> {
  return eventually(`the event ${wanted}`, () =>
    view.events(service).some(({ reason, message }) => reason === wanted && message.includes(words)),
  );
}

export function testAnnouncers(site: () => Site): void {
  it("a node that starts without rules breaks nothing if its speaker waits by the recipe", async () => {
    const { cluster, speakers, view } = site();
    const step = (part: string): string =>
      `IMAGE=baton SPEAKERS=speaker NAMESPACE=default; ${documented(part)}; kubectl rollout status daemonset/speaker`;
    expect(await cluster.sh("helm get notes baton --namespace baton")).toContain(
      documented("readyz").replace("$IMAGE", "baton"),
    );
    await cluster.sh(step("readyz"));
    await site().settle();
    await speakers.runOn("n2");
    await using traffic = new Traffic(cluster.networkOf("client"), services);
    await traffic.open(2);
    await site().untilClaimed(services);
    await using stopped = new AsyncDisposableStack();
    stopped.use(await killAgents(site()));
    await cluster.on(
      "n1",
      "for ip in ip ip6; do nft delete table $ip baton_services; done; ip link delete baton-services",
    );
    await cluster.sh("kubectl delete pod --selector app=speaker --field-selector spec.nodeName=n1 --force");
    await eventually("the speaker has ended", () => view.readyPod("speaker", "n1") === undefined);
    const started = eventually("the speaker runs", () => view.readyPod("speaker", "n1") !== undefined);
    await Promise.all([stopped.disposeAsync(), started.then(() => speakers.runOn("n1"))]);
    await traffic.flow();
    expect(failures(await traffic.finish())).toEqual([]);
    const pod = view.readyPod("speaker", "n1")?.metadata.name;
    expect(await cluster.sh(`kubectl logs ${pod} --container wait-for-baton`)).toBe("ready");
    await cluster.sh(step("$patch: delete"));
    expect(await cluster.sh("kubectl get daemonset speaker --output yaml")).not.toContain("wait-for-baton");
  });

  it("a guard does not stop the only kube-vip (Q6)", async () => {
    const { speakers, view } = site();
    await site().addGuards();
    await site().settle();
    await using _single = await changeKubeVip(site(), { nodeSelector: { "kubernetes.io/hostname": "n1" } });
    await duringDrain(site(), async () => {
      await untilEvent(site(), "OnlyNode", "default/kube-vip works on no other node");
      expect(view.label("n1", drainingLabel)).toBeUndefined();
      expect(speakers.announcing(service)).toEqual(["n1"]);
    });
  });

  it("a guard moves kube-vip's addresses between nodes with kubeadm's label, and leaves that label (Q6)", async () => {
    const { cluster, speakers, view } = site();
    await site().settle();
    await cluster.sh(`kubectl label nodes --all ${excludeLabel}=`);
    await using _labels = cluster.later(`kubectl label nodes --all ${excludeLabel}-`);
    await duringDrain(site(), () => eventually("n2 announces", () => speakers.announcing(service).includes("n2")));
    expect(view.label("n1", excludeLabel)).toBe("");
  });

  it("a guard says during the drain that it can't stop a kube-vip without the affinity", async () => {
    await site().settle();
    await using _plain = await changeKubeVip(site(), { affinity: null });
    await duringDrain(site(), () => untilEvent(site(), "DrainUnguarded", "can't stop default/kube-vip"));
  });
}
