/** Tests of the installed chart that need no control. They end with an uninstall, and with a node that has no kube-proxy. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { Client } from "../../../services/lab/traffic/driver.ts";
import { repositoryRoot } from "../../check/files.ts";
import { eventually } from "../../kubernetes/cluster.ts";
import { documented } from "../../kubernetes/recipes.ts";
import { named, type Service, withPolicy } from "../../kubernetes/services.ts";
import type { Site } from "../../kubernetes/site.ts";
import { excludeLabel } from "../../kubernetes/speakers.ts";
import { failures, isBroken, Traffic } from "../../kubernetes/traffic.ts";
import { drain } from "./events.ts";

const drainTimeoutSeconds = 8;
const [service, other] = [named("layer2-local"), named("kube-vip-local")];

function untilEvent({ view }: Site, wanted: string): Promise<void> {
  return eventually(`the event ${wanted}`, () => view.events(service).some(({ reason }) => reason === wanted));
}

function untilTaken({ cluster }: Site, { addresses: [address] }: Service, isTaken: boolean): Promise<void> {
  return eventually(`the agents have ${isTaken ? "taken" : "left out"} ${address}`, async () => {
    const tables = await cluster.onAll("nft list set ip baton_services ports");
    return tables.every((table) => table.includes(`${address} . tcp`) === isTaken);
  });
}

export function testOperations(site: () => Site, kernelsBefore: () => readonly string[]): void {
  it("kept downloads go on when the path's MTU shrinks", async () => {
    const { cluster, speakers } = site();
    await site().settle();
    await using client = new Client(["nsenter", `--net=${cluster.networkOf("client")}`]);
    for (const to of service.addresses)
      await client.open({ group: to, kind: "download", to, count: 1, bytesPerSecond: 200_000 });
    await site().untilClaimed([service]);
    await speakers.runOn("n2");
    await cluster.sh("for to in 10.0.2.50 fd00:2::50; do ip route add $to dev to-client mtu lock 1300; done");
    await using _routes = cluster.later("ip route delete 10.0.2.50; ip route delete fd00:2::50");
    const before = (await client.report()).kinds;
    await eventually("both downloads go on", async () =>
      (await client.report()).kinds.every(({ bytes }, index) => bytes > (before[index]?.bytes ?? 0) + 400_000),
    );
    for (const group of service.addresses) expect(await client.close(group)).toMatchObject([{ states: { closed: 1 } }]);
  });

  it("an annotation leaves a Service out", async () => {
    const { cluster, speakers } = site();
    await site().settle();
    await untilTaken(site(), other, true);
    await cluster.sh(`SERVICE=${other.name}; ${documented("kubectl annotate")}`);
    await using _annotation = cluster.later(`kubectl annotate service ${other.name} baton/keep-connections-`);
    await untilTaken(site(), other, false);
    await using traffic = new Traffic(cluster.networkOf("client"), [service, other]);
    await traffic.open(1, ["busy"]);
    await site().untilClaimed([service]);
    await speakers.runOn("n2");
    await traffic.flow();
    expect((await traffic.finish()).filter(isBroken).map(({ address }) => address)).toEqual(other.addresses);
  });

  it("with monitoring, another host gets each metric of the alerts", async () => {
    await site().upgrade("monitoring.enabled=true");
    const page = await site().cluster.sh("curl --silent --fail http://10.0.1.12:7432/metrics");
    const alerts = readFileSync(join(repositoryRoot, "packaging/helm/baton/alerts.yaml"), "utf8");
    for (const [name] of alerts.matchAll(/baton_\w+/g)) expect(page).toContain(`\n${name}`);
  });

  it("a drain ends at its deadline, and does not silence a Service's only node", async () => {
    await site().addGuards(`--set guard.drainTimeoutSeconds=${drainTimeoutSeconds}`);
    await site().settle(["n1"]);
    await using traffic = new Traffic(site().cluster.networkOf("client"), withPolicy("Local"));
    await traffic.open(1);
    traffic.keepArriving(2);
    const beganAtMs = performance.now();
    await using _drained = await drain(site());
    expect(performance.now() - beganAtMs).toBeGreaterThan(drainTimeoutSeconds * 1_000);
    expect(site().view.label("n1", excludeLabel)).toBeUndefined();
    expect(failures(await traffic.finish())).toEqual([]);
    await untilEvent(site(), "OnlyNode");
  });

  it("an uninstall removes a drained node's label, and leaves nothing in the kernels", async () => {
    const { cluster, view } = site();
    await site().settle();
    await site().untilGuarded();
    await using _drained = await drain(site());
    expect(view.label("n1", excludeLabel)).toBe("baton");
    await site().uninstall();
    expect(view.label("n1", excludeLabel)).toBeUndefined();
    await site().settle();
    expect(await site().kernels()).toEqual(kernelsBefore());
    const kinds = "clusterroles,clusterrolebindings,roles,rolebindings,serviceaccounts,configmaps";
    expect(await cluster.sh(`kubectl get ${kinds} --namespace baton --output name`)).not.toContain("baton");
  });

  it("a new install takes only annotated Services if asked to, and changes no node without kube-proxy", async () => {
    const { cluster } = site();
    await cluster.on("n3", "kill -KILL $(cat /run/kube-proxy.pid); nft flush ruleset");
    // Any other proxy would lead to the API server, too.
    await cluster.on("n3", "iptables -t nat -A OUTPUT -p tcp -d 10.96.0.1 -j DNAT --to 10.0.1.1:6443");
    // kubelet creates the tables of iptables again.
    const kernel = async () => (await site().kernels())[2]?.replaceAll(/\ntable ip6? (?:filter|mangle|nat)/g, "");
    const before = await kernel();
    await cluster.sh(`kubectl annotate service ${service.name} baton/keep-connections=true`);
    await site().install("--set services=annotated");
    await untilEvent(site(), "UnsupportedProxy");
    expect(await kernel()).toBe(before);
    const table = await cluster.on("n1", "nft list table ip baton_services");
    expect([service, other].map(({ addresses: [address = ""] }) => table.includes(address))).toEqual([true, false]);
  });
}
