/** What happens to the test cluster while clients use its Services. Each event meets all announcers and both families at once. */
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "vitest";
import { monotonicMs } from "../../../services/lab/traffic/clock.ts";
import { eventually, type NodeName, nodeNames } from "../../kubernetes/cluster.ts";
import type { Pod } from "../../kubernetes/mirror.ts";
import { noIngressLabel } from "../../kubernetes/recipes.ts";
import { type Service, services, withPolicy } from "../../kubernetes/services.ts";
import type { Site } from "../../kubernetes/site.ts";
import { excludeLabel } from "../../kubernetes/speakers.ts";
import { type Flow, isUdp, judgedMs, lifeMs, Traffic } from "../../kubernetes/traffic.ts";

export interface Outcome {
  readonly flows: readonly Flow[];
  /** Whether nothing could keep the flow, as when its pod has ended. */
  readonly isDoomed?: (flow: Flow) => boolean;
}

type Fault = (site: Site) => Promise<AsyncDisposable | undefined>;

const local = withPolicy("Local");
/** For each address. So a Service has 60 long connections and 20 long UDP flows, and gets 10 connections a second. */
const [longFlows, newPerSecond] = [10, 6];
/** A client gives up after 15 s. Its kernel sends the last SYN after 7 s, or after 11 s since Linux 6.5. */
const lastSynMs = 7_000;

async function outsideClients(site: Site, wanted: readonly Service[], flows: "long" | "short"): Promise<Traffic> {
  const traffic = new Traffic(site.cluster.networkOf("client"), wanted);
  if (flows === "long") await traffic.open(longFlows);
  traffic.keepArriving(newPerSecond);
  await site.untilClaimed(wanted);
  await (flows === "long" ? traffic.flow() : delay(lifeMs));
  return traffic;
}

/** Each node gets connections, and then loses the addresses. */
async function restartSpeakers(site: Site, between: () => Promise<unknown>): Promise<void> {
  for (const nodes of [["n2", "n3"], ["n3"], ["n2"]] as const) {
    await site.speakers.runOn(...nodes);
    await between();
  }
}

export async function speakersRestart(site: Site): Promise<Outcome> {
  await site.settle();
  await using traffic = await outsideClients(site, services, "long");
  await restartSpeakers(site, () => site.untilClaimed(services).then(() => traffic.flow()));
  return { flows: await traffic.finish() };
}

export async function insideClients(site: Site, place: "pods" | "nodes"): Promise<Outcome> {
  await site.settle();
  await using stack = new AsyncDisposableStack();
  const clients = await Promise.all(
    nodeNames.map(async (node) => {
      const address = site.ingressOn(node).status.podIPs?.[0]?.ip ?? "";
      const network = place === "pods" ? await site.cluster.networkOfPod(node, address) : site.cluster.networkOf(node);
      const traffic = stack.use(new Traffic(network, services));
      await traffic.open(2);
      if (place === "pods") traffic.keepArriving(1);
      return traffic;
    }),
  );
  await restartSpeakers(site, () => Promise.all(clients.map((traffic) => traffic.flow())));
  const byNode = await Promise.all(clients.map((traffic) => traffic.finish()));
  // kube-vip's leader connects from the address that it then loses. The next leader's UDP flows change their source to it.
  const isDoomed = (flow: Flow) =>
    place === "nodes" && flow.service.announcer === "kube-vip" && (isUdp(flow) || byNode[0]?.includes(flow) === true);
  return { flows: byNode.flat(), isDoomed };
}

async function untilWithdrawn(site: Site, pod: Pod): Promise<void> {
  await eventually(`${pod.metadata.name} no longer serves`, () =>
    local.every((service) => site.view.endpoints(service, "serving").every((node) => node !== pod.spec.nodeName)),
  );
  await site.speakers.settled();
}

async function end(site: Site, pod: Pod): Promise<void> {
  site.release(pod);
  await eventually(`${pod.metadata.name} is gone`, () =>
    site.view.pods.items.every(({ metadata }) => metadata.uid !== pod.metadata.uid),
  );
}

export async function podLeaves(site: Site, until: "unready" | "gone"): Promise<Outcome> {
  await site.settle();
  await using traffic = await outsideClients(site, local, "long");
  const pod = site.ingressOn("n1");
  await site.cluster.sh(`kubectl delete pod ${pod.metadata.name} --wait=false`);
  await untilWithdrawn(site, pod);
  await site.untilProxied(nodeNames.length - 1);
  await traffic.flow();
  if (until === "gone") await end(site, pod);
  // kube-proxy deletes the UDP flows of a pod that no longer serves.
  const isDoomed = (flow: Flow) => flow.pod === pod.metadata.name && (until === "gone" || isUdp(flow));
  return { flows: await traffic.finish(), isDoomed };
}

/**
 * A speaker announces as soon as its node's pod serves. The node drops new flows until its kube-proxy knows that pod.
 * The result says whether a flow has sent its first and its last packet in that time.
 */
async function untilNewPodServes(
  site: Site,
  node: NodeName,
  meanwhile?: () => Promise<unknown>,
): Promise<(flow: Flow) => boolean> {
  let fromMs = monotonicMs();
  await eventually(`${node} has a new pod`, () => {
    if (local.every((service) => !site.view.endpoints(service, "serving").includes(node))) fromMs = monotonicMs();
    return site.view.readyPod("ingress", node) !== undefined;
  });
  await meanwhile?.();
  await site.untilProxiedLocally(site.ingressOn(node));
  const toMs = monotonicMs();
  return (flow) =>
    local.includes(flow.service) &&
    (flow.failure === "no answers" || flow.pod === "") &&
    flow.openedAtMs > fromMs &&
    Math.min(flow.endedAtMs - judgedMs, flow.openedAtMs + lastSynMs) < toMs;
}

/** n1 gets a pod while its kube-proxy pauses. */
export async function proxyLags(site: Site): Promise<Outcome> {
  await site.settle(["n2", "n3"]);
  await using traffic = await outsideClients(site, local, "short");
  await using paused = new AsyncDisposableStack();
  const signal = async (name: string) => void (await site.cluster.on("n1", `kill -${name} $(cat /run/kube-proxy.pid)`));
  await signal("STOP");
  paused.defer(() => signal("CONT"));
  await site.cluster.sh(`kubectl label node n1 ${noIngressLabel}-`);
  const isDoomed = await untilNewPodServes(site, "n1", async () => {
    await eventually("n1 announces", () => local.some((service) => site.speakers.announcing(service).includes("n1")));
    await delay(lifeMs + judgedMs);
    await paused.disposeAsync();
  });
  await traffic.flow();
  const flows = await traffic.finish();
  expect(flows.filter(isUdp).filter(isDoomed)).not.toEqual([]);
  return { flows, isDoomed };
}

/** The documented recipe: each pod turns unready, and outlasts its connections. */
export async function rollout(site: Site): Promise<Outcome> {
  await site.settle();
  await using traffic = await outsideClients(site, services, "short");
  const old = nodeNames.map((node) => site.ingressOn(node).metadata.name);
  await site.cluster.sh("kubectl rollout restart daemonset/ingress");
  const dooms = [(flow: Flow) => isUdp(flow) && old.includes(flow.pod)];
  for (const _ of old) {
    await eventually("the next pod terminates", () => site.leavingPods().length > 0);
    const [pod = expect.unreachable()] = site.leavingPods();
    await untilWithdrawn(site, pod);
    await traffic.untilNoneAt(pod.metadata.name);
    await end(site, pod);
    dooms.push(await untilNewPodServes(site, pod.spec.nodeName as NodeName));
  }
  await site.untilProxied(nodeNames.length);
  await traffic.flow();
  return { flows: await traffic.finish(), isDoomed: (flow) => dooms.some((hits) => hits(flow)) };
}

/** The pods stay ready until they end. Kubernetes would choose the order by chance, and the order decides how much breaks. */
export async function rolloutOfReadyPods(site: Site, order: readonly NodeName[]): Promise<Outcome> {
  await site.settle();
  await site.cluster.sh("touch ~/signals/stay-ready");
  await using _ready = site.cluster.later("rm ~/signals/stay-ready");
  await using traffic = await outsideClients(site, local, "short");
  const ends: { pod: string; fromMs: number; toMs: number }[] = [];
  for (const pod of order.map((node) => site.ingressOn(node))) {
    await site.cluster.sh(`kubectl delete pod ${pod.metadata.name} --wait=false`);
    await traffic.flow();
    const fromMs = monotonicMs();
    await end(site, pod);
    await site.untilProxied(nodeNames.length);
    ends.push({ pod: pod.metadata.name, fromMs, toMs: monotonicMs() });
  }
  await traffic.flow();
  const isDoomed = (flow: Flow) =>
    ends.some(
      ({ pod, fromMs, toMs }) =>
        ([pod, ""].includes(flow.pod) || flow.failure === "no answers") &&
        flow.endedAtMs > fromMs &&
        flow.openedAtMs < toMs,
    );
  return { flows: await traffic.finish(), isDoomed };
}

export async function drain(site: Site): Promise<AsyncDisposable> {
  await site.cluster.sh("kubectl drain n1 --ignore-daemonsets");
  return site.cluster.later("kubectl uncordon n1");
}

/** n1 is drained, leaves the network as for a reboot, and returns. With the policy Cluster, it has no pod of the ingress. */
export async function drainAndReboot(site: Site, policy: Service["policy"]): Promise<Outcome> {
  const isGuarded = site.podsOf("guard").length > 0;
  if (isGuarded) await site.untilGuarded();
  await site.settle(policy === "Cluster" ? ["n2", "n3"] : nodeNames);
  await using traffic = await outsideClients(site, withPolicy(policy), "short");
  await using away = new AsyncDisposableStack();
  away.use(await drain(site));
  expect(site.view.label("n1", excludeLabel)).toBe(isGuarded ? "baton" : undefined);
  await site.speakers.runOn("n2", "n3");
  away.use(await site.cluster.unplug("n1"));
  const unpluggedAtMs = monotonicMs();
  const tracked = await site.cluster.on("n1", "conntrack --dump --family ipv4; conntrack --dump --family ipv6");
  await delay(lifeMs);
  await traffic.flow();
  await away.disposeAsync();
  await eventually("the uncordon has removed the label", () => site.view.label("n1", excludeLabel) === undefined);
  await site.speakers.runOn(...nodeNames);
  await traffic.flow();
  const wasOnNode = (flow: Flow) => isUdp(flow) || tracked.includes(`dst=${flow.address} sport=${flow.port} `);
  const isDoomed = (flow: Flow) => !isGuarded && flow.openedAtMs < unpluggedAtMs && wasOnNode(flow);
  return { flows: await traffic.finish(), isDoomed };
}

/** The speakers notice the death after `noticeMs`. */
export async function nodeDies(site: Site, noticeMs: number, fault?: Fault): Promise<Outcome> {
  await site.settle();
  await using traffic = await outsideClients(site, local, "long");
  const pod = site.ingressOn("n1").metadata.name;
  await using _fault = await fault?.(site);
  await using _dead = await site.cluster.unplug("n1");
  const diedAtMs = monotonicMs();
  await delay(noticeMs);
  await site.speakers.runOn("n2", "n3");
  const movedAtMs = monotonicMs();
  await delay(lifeMs);
  const isDoomed = (flow: Flow) =>
    flow.pod === pod ||
    (flow.pod === "" && flow.openedAtMs < diedAtMs) ||
    (flow.failure === "no answers" && flow.openedAtMs < diedAtMs + noticeMs);
  const flows = await traffic.finish();
  // By then the agents know of the death, so they ask the dead node nothing.
  if (noticeMs > 0)
    expect(flows.filter((flow) => isUdp(flow) && flow.openedAtMs > movedAtMs && flow.waitedMs > 0)).toEqual([]);
  return { flows, isDoomed };
}

/** The addresses leave n1. A fault lasts until all flows have ended. */
export async function move(site: Site, { before, after }: { before?: Fault; after?: Fault }): Promise<Outcome> {
  await site.settle();
  await using traffic = await outsideClients(site, services, "long");
  await using _before = await before?.(site);
  await site.speakers.runOn("n2", "n3");
  await using _after = await after?.(site);
  await traffic.flow();
  return { flows: await traffic.finish() };
}

/** The kubelets pause, so that the agents stay dead. */
export const killAgents: Fault = async (site) => {
  const { cluster } = site;
  const containers = () => site.podsOf("agent").flatMap(({ status }) => status.containerStatuses ?? []);
  const killed = containers().map(({ containerID }) => containerID);
  await cluster.onAll("kill -STOP $(cat /run/kubelet.pid)");
  for (const { spec, status } of site.podsOf("agent")) {
    const id = status.containerStatuses?.[0]?.containerID.replace("containerd://", "");
    await cluster.on(spec.nodeName as NodeName, `ctr --namespace k8s.io tasks kill --signal KILL ${id}`);
  }
  return {
    async [Symbol.asyncDispose]() {
      await cluster.onAll("kill -CONT $(cat /run/kubelet.pid)");
      await eventually("new agents run", () =>
        containers().every(({ ready, containerID }) => ready && !killed.includes(containerID)),
      );
    },
  };
};

export const upgradeChart: Fault = async (site) => {
  const agents = () => site.podsOf("agent").map(({ metadata }) => metadata.uid);
  const old = agents();
  await site.upgrade("monitoring.enabled=true");
  await eventually("all agents are new", () => agents().every((uid) => !old.includes(uid)));
  return undefined;
};
