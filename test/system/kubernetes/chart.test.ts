/** The Helm chart on real Kubernetes, with one move. test/soak/kubernetes has the other events, and the controls. */
import { readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { canRunCluster, eventually } from "../../kubernetes/cluster.ts";
import { useSite } from "../../kubernetes/fixture.ts";
import { documented } from "../../kubernetes/recipes.ts";
import { testRights } from "../../kubernetes/rights.ts";
import { named, services } from "../../kubernetes/services.ts";
import { failures, Traffic } from "../../kubernetes/traffic.ts";
import { expectShown } from "../../walkthrough/output.ts";

/** Those that kubelet and kube-proxy usually change. */
const hostWideSysctls = (): string[] =>
  ["vm/overcommit_memory", "kernel/panic", "kernel/panic_on_oops", "net/netfilter/nf_conntrack_max"].map((name) =>
    readFileSync(`/proc/sys/${name}`, "utf8"),
  );

describe.skipIf(!canRunCluster())("the Helm chart", () => {
  const sysctls = hostWideSysctls();
  const site = useSite("iptables");
  const render = (values: string) => site().cluster.sh(`helm template baton packaging/helm/baton --set '${values}'`);

  it.each([
    ["image=", "--set image="],
    ["image=baton,services=some", "/services"],
    ["image=baton,tunnelport=1", "tunnelport"],
    ["image=baton,guard.tolerations[0].operator=Exists", "/guard/tolerations"],
  ])("refuses the values %s", async (values, reason) => {
    await expect(render(values)).rejects.toMatchObject({ stderr: expect.stringContaining(reason) });
  });

  it("has objects for the Prometheus operator on request", async () => {
    expect(await render("image=baton,monitoring.prometheusOperator=true")).toMatch(
      /0\.0\.0\.0:7432.*PodMonitor.*alert: /s,
    );
  });

  it("keeps all connections in a move, counts them in an event, and leaves nothing after its uninstall (Q1, Q5)", async () => {
    const { cluster, speakers, view } = site();
    await site().settle();
    const kernels = await site().kernels();
    await site().install();
    await using traffic = new Traffic(cluster.networkOf("client"), services);
    await traffic.open(2, ["busy", "udp"]);
    // With ECMP, each node must get one of them.
    await traffic.open(20, ["idle", "silent"]);
    await site().untilClaimed(services);

    await speakers.runOn("n2", "n3");
    const service = named("layer2-local");
    await eventually("an event for each address", () =>
      service.addresses.every((address) => view.events(service).some(({ message }) => message.includes(address))),
    );
    const events = await cluster.sh(`SERVICE=${service.name}; ${documented("kubectl events")}`);
    expect(failures(await traffic.finish())).toEqual([]);
    for (const address of service.addresses) expect(events).toContain(`Node n1 kept 4 connections of ${address}`);
    expectShown({ page: "docs/setup/kubernetes.md", command: documented("kubectl events") }, events);

    await site().uninstall();
    await site().settle();
    expect(await site().kernels()).toEqual(kernels);
  }, 600_000);

  testRights(() => site().cluster);

  it("was tested on a cluster that has no route out, and has changed no host-wide sysctl", async () => {
    expect(await site().cluster.sh("ip route show default; ip -6 route show default")).toBe("");
    expect(hostWideSysctls()).toEqual(sysctls);
  });
});
