/** The test cluster with an ingress, its Services and their speakers, and what an operator does there. */
import { writeFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { Cluster, eventually, type NodeName, nodeNames, type ProxyMode } from "./cluster.ts";
import { isReady, type Pod } from "./mirror.ts";
import { documented, ingress, kubeVip, metalLb, noIngressLabel } from "./recipes.ts";
import { createServices, type Service, services } from "./services.ts";
import { Speakers } from "./speakers.ts";
import { View } from "./view.ts";

const listingsApartMs = 300;
const listEndpoints: Readonly<Record<ProxyMode, string>> = {
  iptables: "{ iptables-save -t nat; ip6tables-save -t nat; } | grep '^-A KUBE-SVC'",
  nftables: "nft list table ip kube-proxy && nft list table ip6 kube-proxy",
};

const addressesOf = ({ status }: Pod): string[] => (status.podIPs ?? []).map(({ ip }) => ip);

export class Site implements AsyncDisposable {
  readonly cluster: Cluster;
  readonly view: View;
  readonly speakers: Speakers;
  readonly #mode: ProxyMode;
  readonly #resources: AsyncDisposableStack;
  #hasChart = false;

  private constructor(
    mode: ProxyMode,
    cluster: Cluster,
    view: View,
    speakers: Speakers,
    resources: AsyncDisposableStack,
  ) {
    this.cluster = cluster;
    this.view = view;
    this.speakers = speakers;
    this.#mode = mode;
    this.#resources = resources;
  }

  /** The Services answer after {@link settle}. */
  static async start(mode: ProxyMode): Promise<Site> {
    await using resources = new AsyncDisposableStack();
    const cluster = resources.use(await Cluster.start(mode));
    try {
      const view = resources.use(new View(cluster));
      await createServices(cluster);
      await eventually("the nodes have joined", () =>
        nodeNames.every((node) => view.label(node, "kubernetes.io/hostname") === node),
      );
      await cluster.apply([ingress, kubeVip, metalLb]);
      const speakers = resources.use(await Speakers.start(cluster, view));
      return new Site(mode, cluster, view, speakers, resources.move());
    } catch (error) {
      await cluster.keepLogs();
      throw error;
    }
  }

  get hasChart(): boolean {
    return this.#hasChart;
  }

  /** Afterwards exactly these nodes have a pod of the ingress, all speakers run, and n1 announces all that it can. */
  async settle(nodes: readonly NodeName[] = nodeNames): Promise<void> {
    const { cluster, view, speakers } = this;
    const allowed = nodeNames.filter((node) => view.label(node, noIngressLabel) === undefined);
    // A server that is still starting ignores SIGTERM, because it is process 1. Its pod would stay for minutes.
    if (allowed.some((node) => !nodes.includes(node))) await this.#untilReady(allowed);
    for (const node of nodeNames)
      if (nodes.includes(node) !== allowed.includes(node))
        await cluster.sh(`kubectl label node ${node} ${noIngressLabel}${nodes.includes(node) ? "-" : "=true"}`);
    await this.#untilReady(nodes);
    await this.untilProxied(nodes.length);
    // Connections that an earlier test has broken stay tracked for a day. A guard would wait for them, and a new connection from
    // the same port would go to their pod, which may be gone.
    await cluster.onAll("for client in 10.0.2.50 fd00:2::50; do conntrack --delete --src $client || true; done");
    await speakers.runOn("n1");
    await speakers.runOn(...nodeNames);
  }

  #untilReady(ingressNodes: readonly NodeName[]): Promise<void> {
    const { view } = this;
    return eventually("the pods are ready", () => {
      for (const pod of this.leavingPods()) this.release(pod);
      return (
        view.pods.labelled("app", "ingress").length === ingressNodes.length &&
        ingressNodes.every((node) => view.readyPod("ingress", node)) &&
        nodeNames.every((node) => view.readyPod("kube-vip", node) && view.readyPod("speaker", node))
      );
    });
  }

  /** Waits until each kube-proxy has rules for exactly the ready pods. */
  untilProxied(pods: number): Promise<void> {
    return eventually("kube-proxy knows the pods", async () => {
      await delay(listingsApartMs);
      const ready = this.view.pods.labelled("app", "ingress").filter(isReady);
      if (ready.length !== pods) return false;
      const wanted = ready.flatMap(addressesOf).flatMap((address) => services.map(() => address));
      return (await this.#proxied()).every((found) => found.sort().join() === wanted.sort().join());
    });
  }

  /** Waits until the kube-proxy of the pod's node has rules for it. */
  untilProxiedLocally(pod: Pod): Promise<void> {
    return eventually("kube-proxy knows its node's pod", async () => {
      await delay(listingsApartMs);
      const found = (await this.#proxied())[nodeNames.indexOf(pod.spec.nodeName as NodeName)] ?? [];
      return addressesOf(pod).every((address) => found.filter((one) => one === address).length === services.length);
    });
  }

  ingressOn(node: NodeName): Pod {
    const pod = this.view.readyPod("ingress", node);
    if (pod === undefined) throw new Error(`${node} has no ready pod of the ingress`);
    return pod;
  }

  leavingPods(): Pod[] {
    return this.view.pods.labelled("app", "ingress").filter(({ metadata }) => metadata.deletionTimestamp !== undefined);
  }

  /** Ends the wait in the pod's preStop hook. */
  release(pod: Pod): void {
    writeFileSync(this.cluster.file(`signals/${pod.metadata.name}`), "");
  }

  podsOf(role: "agent" | "guard"): Pod[] {
    return this.view.pods.labelled("app.kubernetes.io/component", role);
  }

  /** Runs a command of Helm that installs or changes the chart, and waits for the agents. */
  async deploy(command: string): Promise<void> {
    await this.cluster.sh(command);
    this.#hasChart = true;
    await this.cluster.sh("kubectl rollout status --namespace baton daemonset/baton-agent");
  }

  async install(options = ""): Promise<void> {
    await this.deploy(`IMAGE=baton; ${documented("helm install")} ${options}`);
  }

  /** `values`: as for `--set`. */
  upgrade(values: string): Promise<void> {
    return this.deploy(documented("helm upgrade").replace(/\S+$/, values));
  }

  async addGuards(options = ""): Promise<void> {
    await this.deploy(`${documented("helm upgrade")} ${options}`);
    await this.untilGuarded();
  }

  async untilGuarded(): Promise<void> {
    await this.cluster.sh("kubectl rollout status --namespace baton deployment/baton-guard");
    for (const { metadata } of this.podsOf("guard").filter(isReady))
      await this.cluster.sh(`until kubectl logs -n baton ${metadata.name} | grep -q "guard started"; do sleep 1; done`);
  }

  async uninstall(): Promise<void> {
    await this.cluster.sh(documented("helm uninstall"));
    this.#hasChart = false;
    await eventually(
      "baton's pods and Leases are gone",
      () => [...this.podsOf("agent"), ...this.podsOf("guard"), ...this.view.leases.items].length === 0,
    );
  }

  /** With the chart, waits until the announcing nodes have claimed the addresses, and all kernels know it. A claim needs a connection. */
  async untilClaimed(wanted: readonly Service[]): Promise<void> {
    if (!this.#hasChart) return;
    await eventually("the nodes have claimed their addresses", () =>
      wanted.every((service) =>
        this.speakers
          .announcing(service)
          .every((node) => service.addresses.every((address) => this.view.claims(node).includes(address))),
      ),
    );
    await eventually("the other nodes have read the claims", async () => {
      const maps = await this.cluster.onAll("for ip in ip ip6; do nft list map $ip baton_services claimants; done");
      return nodeNames.every((reader, at) =>
        wanted
          .flatMap(({ addresses }) => addresses)
          .every((address) => {
            const claimants = nodeNames.filter((node) => node !== reader && this.view.claims(node).includes(address));
            return (maps[at] ?? "").split(` ${address} `).length - 1 === claimants.length;
          }),
      );
    });
  }

  /** The parts of each node's kernel that belong neither to kube-proxy nor to pods. */
  kernels(): Promise<string[]> {
    return this.cluster.onAll(`{
      nft list tables; ip rule; ip -6 rule; ip -brief link; ip route show table all; ip neighbour show nud permanent
      sysctl --all --pattern '^net.(ipv[46].conf|netfilter)' | grep -v -e conntrack_count -e nf_log
    } | grep -v veth | sort`);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }

  /** For each node: the addresses of pods in its rules, once for each Service. */
  async #proxied(): Promise<string[][]> {
    return (await this.cluster.onAll(`${listEndpoints[this.#mode]} || true`)).map((rules) =>
      [...rules.matchAll(/(?:->|dnat to) \[?([\da-f.:]+)\]?:7000/g)].map(([, address = ""]) => address),
    );
  }
}
