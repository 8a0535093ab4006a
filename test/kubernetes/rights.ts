/** Tests of what the API server lets the chart's accounts do. They need a cluster without the chart. */
import { expect, it } from "vitest";
import { drainingLabel, exclusionLabel } from "../../src/kubernetes/nodes.ts";
import { type Cluster, eventually } from "./cluster.ts";

const namespace = "rights";
const chart = "packaging/helm/baton --set image=baton";
const as = (role: string): string => `--as system:serviceaccount:${namespace}:rights-${role}`;
const labelled = (labels: object): object => ({ metadata: { labels } });
const [add, remove] = [labelled({ [exclusionLabel]: "baton" }), labelled({ [exclusionLabel]: null })];

const otherChanges: readonly object[] = [
  { spec: { taints: [{ key: "other", effect: "NoExecute" }] } },
  { spec: { unschedulable: true } },
  labelled({ "node-restriction.kubernetes.io/other": "baton" }),
  labelled({ "kubernetes.io/os": null }),
  labelled({ [exclusionLabel]: "other" }),
  labelled({ [drainingLabel]: "other" }),
  { metadata: { labels: null } },
  { metadata: { annotations: { other: "" } } },
  { metadata: { finalizers: ["example.org/other"] } },
  { metadata: { ownerReferences: [{ apiVersion: "v1", kind: "Node", name: "gone", uid: "1" }] } },
];

/** Creates the objects of one template, including those of hooks. */
async function apply(cluster: Cluster, template: string, guards: number): Promise<AsyncDisposable> {
  const render = `helm template rights ${chart},guard.replicas=${guards} -n ${namespace} --show-only templates/${template}`;
  await cluster.apply([{ apiVersion: "v1", kind: "Namespace", metadata: { name: namespace } }]);
  await cluster.sh(`${render} | kubectl create --validate=false --filename -`);
  return cluster.later(`${render} | kubectl delete --filename -`);
}

/** kubectl's option for the token that a guard's pod on n1 gets. The pod's image does not exist. */
async function asGuardOfN1(cluster: Cluster): Promise<string> {
  const containers = [{ name: "guard", image: "none", imagePullPolicy: "Never" }];
  const spec = { nodeName: "n1", hostNetwork: true, serviceAccountName: "rights-guard", containers };
  await cluster.apply([{ apiVersion: "v1", kind: "Pod", metadata: { name: "guard", namespace }, spec }]);
  const bound = "--bound-object-kind Pod --bound-object-name guard";
  return `--token ${await cluster.sh(`kubectl create token rights-guard -n ${namespace} ${bound}`)}`;
}

export function testRights(cluster: () => Cluster): void {
  const answer = (command: string): Promise<string> => cluster().sh(`kubectl ${command} 2>&1 || true`);
  const patch = (who: string, node: string, change: object): Promise<string> =>
    answer(`${who} patch node ${node} --dry-run=server --type merge --patch '${JSON.stringify(change)}'`);

  it("lets guards and the uninstall Job change only baton's label (Q6)", async () => {
    await using _accounts = await apply(cluster(), "rights.yaml", 3);
    const [guard, job] = [await asGuardOfN1(cluster()), as("uninstall")];
    await using _pod = cluster().later(`kubectl delete pod guard -n ${namespace} --now`);
    await eventually("the roles apply", async () => /patched/.test(await patch(job, "n1", add)));
    for (const change of otherChanges) expect(await patch(guard, "n1", change)).toContain("patched");

    await using _policy = await apply(cluster(), "node-policy.yaml", 3);
    await eventually("the policy applies", async () => /denied/.test(await patch(job, "n1", add)));
    for (const who of [guard, job])
      for (const change of otherChanges) expect(await patch(who, "n1", change)).toContain("only its label");
    expect(await patch(guard, "n1", add)).toContain("patched");
    expect(await patch(guard, "n2", add)).toContain("only by the guard of that Node");
    expect(await patch(guard, "n1", labelled({ [drainingLabel]: "true" }))).toContain("patched");
    expect(await patch(guard, "n2", labelled({ [drainingLabel]: "true" }))).toContain("only by the guard of that Node");

    await cluster().sh(`kubectl label node n2 ${exclusionLabel}=baton; kubectl label node n3 ${exclusionLabel}=other`);
    await using _labels = cluster().later(`kubectl label node n2 n3 ${exclusionLabel}-`);
    for (const who of [guard, job]) {
      expect(await patch(who, "n2", remove)).toContain("patched");
      for (const change of [add, remove]) expect(await patch(who, "n3", change)).toContain("only its label");
    }
  });

  it("gives the uninstall Job one Lease to change, and without guards no Node (Q6)", async () => {
    await using _accounts = await apply(cluster(), "rights.yaml", 0);
    const may = (action: string): Promise<string> => answer(`${as("uninstall")} -n ${namespace} auth can-i ${action}`);
    await eventually("the roles apply", async () => (await may("patch lease/rights")) === "yes");
    for (const action of ["patch lease/other", "get node/n1", "patch node/n1"])
      expect(await may(action)).toMatch(/^no$/m);
  });

  it("lets agents list no ConfigMap but Cilium's", async () => {
    await using _accounts = await apply(cluster(), "rights.yaml", 0);
    const list = (query: string): Promise<string> => answer(`${as("agent")} get --raw '/api/v1/configmaps?${query}'`);
    await eventually("the roles apply", async () =>
      /ConfigMapList/.test(await list("fieldSelector=metadata.name%3Dcilium-config")),
    );
    expect(await list("")).toContain("Forbidden");
  });

  it("warns of a namespace that other programs use", async () => {
    const notes = (name: string): Promise<string> =>
      cluster().sh(`helm install notes ${chart} -n ${name} --dry-run=server`);
    await using _accounts = await apply(cluster(), "rights.yaml", 0);
    expect(await notes("kube-system")).toContain("WARNING");
    expect(await notes(namespace)).not.toContain("WARNING");
    const metadata = { name: "other", namespace };
    for (const [kind, apiVersion] of Object.entries({ Lease: "coordination.k8s.io/v1", ServiceAccount: "v1" })) {
      await cluster().apply([{ apiVersion, kind, metadata }]);
      await using _other = cluster().later(`kubectl delete ${kind} other -n ${namespace}`);
      expect(await notes(namespace)).toContain(`WARNING: baton shares the namespace ${namespace}`);
    }
  });
}
