/** The guard and the uninstall, against a server on the loopback device. Their pauses are a hundred times shorter. */
import { pino } from "pino";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import { idOf } from "../../../../src/host/dataplane/balanced/layout.ts";
import { Api } from "../../../../src/kubernetes/api.ts";
import { kubernetesConfigSchema } from "../../../../src/kubernetes/config.ts";
import { DrainGuard } from "../../../../src/kubernetes/drain-guard.ts";
import { drainingLabel, exclusionLabel } from "../../../../src/kubernetes/nodes.ts";
import { uninstall } from "../../../../src/kubernetes/uninstall.ts";
import { type Clock, systemClock } from "../../../../src/runtime/clock.ts";
import { FakeApi } from "../../../support/kubernetes-api.ts";
import { chartLease, nodeLease, paths, serviceObject } from "../../../support/kubernetes-objects.ts";

const log = pino({ level: "silent" });
const settings = kubernetesConfigSchema.parse({
  kubernetes: { node: "n1", addresses: ["192.0.2.1"], namespace: "baton" },
}).kubernetes;
const clock: Clock = {
  ...systemClock,
  sleep: (ms, signal) => systemClock.sleep(ms / 100, signal),
  monotonicMs: () => performance.now() * 100,
};

let server: FakeApi;
let api: Api;
let world: { hasConnections: boolean; podsAt: string[]; dead: string[]; looks: number };
const until = (condition: () => unknown) => vi.waitUntil(condition, { timeout: 60_000, interval: 10 });
const labels = () => server.list(paths.nodes).map(({ metadata }) => metadata.labels?.[exclusionLabel]);
const label = (node: string, value: string): void =>
  server.put(`${paths.nodes}/${node}`, { metadata: { labels: { [exclusionLabel]: value } } });
const cordon = (unschedulable: boolean): void => server.put(`${paths.nodes}/n1`, { spec: { unschedulable } });
const guard = (evicted = AbortSignal.abort(), drainTimeoutMs = 300_000): Promise<void> =>
  new DrainGuard({
    ...{ settings: { ...settings, drainTimeoutMs }, api, log },
    deadIds: () => new Set(world.dead.map((node) => idOf(node as IpAddress))),
    hasReadyPod: async (node) => world.podsAt.includes(node),
    hasConnections: async () => ++world.looks > 0 && world.hasConnections,
  }).run(evicted);

beforeEach(async () => {
  server = await FakeApi.start();
  api = new Api(server.server, server.accountDirectory, clock);
  world = { hasConnections: true, dead: [], podsAt: [], looks: 0 };
  server.put(`${paths.leases}/baton`, chartLease);
  server.put(`${paths.services}/web`, serviceObject(["203.0.113.1"]));
  for (const number of [1, 2]) {
    server.put(`${paths.nodes}/n${number}`, {
      status: { nodeInfo: { bootID: "first" }, conditions: [{ type: "Ready", status: "True" }] },
    });
    server.put(`${paths.leases}/n${number}`, nodeLease(`n${number}`, `192.0.2.${number}`));
  }
  cordon(true);
});
afterEach(() => {
  for (const each of [api, server]) each[Symbol.dispose]();
});

describe("an evicted guard", () => {
  it("labels its node and ends with the last connection; another guard removes the label after the uncordon (Q6)", async () => {
    const stop = new AbortController();
    const [evicted, other] = [guard(), guard(stop.signal)];
    await until(() => world.looks > 5);
    world.hasConnections = false;
    await evicted;
    expect(labels()).toEqual(["baton", undefined]);
    cordon(false);
    await until(() => labels()[0] === undefined);
    stop.abort();
    await other;
  });

  it("ends at its deadline", async () => {
    await expect(guard(undefined, 300)).resolves.toBeUndefined();
  });

  it.each([
    ["its node is not cordoned", () => cordon(false)],
    ["baton is uninstalled", () => server.put(`${paths.leases}/baton`)],
    ["its node has no rules", () => server.put(`${paths.leases}/n1`, nodeLease("n1", "192.0.2.1", [], "unsupported"))],
    ["the API is down", () => server.setDown(true)],
  ])("ends without a label if %s", async (_, change) => {
    change();
    await guard();
    expect(labels()).toEqual([undefined, undefined]);
  });

  it("waits with the label until a Service with the policy Local has a pod elsewhere (Q6)", async () => {
    server.put(`${paths.services}/web`, { spec: { healthCheckNodePort: 30_000 } });
    world.podsAt = ["192.0.2.1"];
    const evicted = guard();
    await until(() => server.list(paths.events).length > 0);
    Object.assign(world, { podsAt: [], looks: 0 });
    await until(() => world.looks > 3);
    expect(labels()[0]).toBeUndefined();
    expect(server.list(paths.events).map(({ reason }) => reason)).toEqual(["OnlyNode"]);
    world.podsAt = ["192.0.2.2"];
    await until(() => labels()[0] === "baton");
    cordon(false);
    await evicted;
    expect(labels()[0]).toBeUndefined();
  });

  it("takes the label back when no other node may announce (Q6)", async () => {
    const evicted = guard();
    await until(() => labels()[0] === "baton");
    label("n2", "");
    world.hasConnections = false;
    await evicted;
    expect(labels()).toEqual([undefined, ""]);
  });
});

describe("a guard", () => {
  const claim = (number: number, state = "active"): void =>
    server.put(`${paths.leases}/n${number}`, nodeLease(`n${number}`, `192.0.2.${number}`, ["203.0.113.1"], state));

  it.each([
    ["node n2", () => world.dead.push("192.0.2.2")],
    ["node n2", () => claim(2, "unsupported")],
    ["too many", () => [2, 3, 4, 5, 6, 7, 8, 9].map((number) => claim(number))],
    [
      "leaves",
      () => server.put(`${paths.services}/web`, { metadata: { annotations: { "baton/keep-connections": "false" } } }),
    ],
  ])("causes no move that would break connections: %s", async (words, change) => {
    claim(1);
    change();
    const evicted = guard();
    await until(() => world.looks > 3 && server.list(paths.events).length > 0);
    expect(labels()[0]).toBeUndefined();
    expect(server.list(paths.events)).toMatchObject([
      { reason: "DrainUnguarded", message: expect.stringContaining(words) },
    ]);
    cordon(false);
    await evicted;
  });

  it.each([
    [
      "its agent is back after a boot",
      () => server.put(`${paths.leases}/n1`, { metadata: { annotations: { "baton/boot-id": "second" } } }),
    ],
    ["the last other node has failed", () => server.put(`${paths.nodes}/n2`, { status: { conditions: [] } })],
  ])("lets a drained node announce once %s (Q6)", async (_, change) => {
    api = new Api(server.server, server.accountDirectory, { ...clock, monotonicMs: () => 0 });
    label("n1", "baton");
    server.put(`${paths.nodes}/n1`, { spec: { unschedulable: false }, status: { nodeInfo: { bootID: "second" } } });
    const stop = new AbortController();
    const running = guard(stop.signal);
    await until(() => server.requests.length > 10);
    expect(labels()[0]).toBe("baton");
    change();
    await until(() => labels()[0] === undefined);
    stop.abort();
    await running;
  });
});

describe("a guard that knows the announcers", () => {
  const avoiding = (expression: object) => ({
    nodeAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{ matchExpressions: [expression] }] },
    },
  });
  const containers = [
    { name: "vip", image: "ghcr.io/kube-vip/kube-vip:v1", env: [{ name: "svc_enable", value: "True" }] },
  ];
  const kubeVip = { containers, affinity: avoiding({ key: drainingLabel, operator: "DoesNotExist" }) };
  const earlierRecipe = {
    containers,
    affinity: avoiding({ key: exclusionLabel, operator: "NotIn", values: ["baton"] }),
  };
  const speaker = (...args: string[]) => ({ containers: [{ name: "speaker", args }] });
  const isDraining = (): boolean => server.list(paths.nodes)[0]?.metadata.labels?.[drainingLabel] === "true";

  function run(template: object, ...nodes: string[]): void {
    const uid = `${paths.daemonSets}/announcer`;
    const spec = { ...template, hostNetwork: true };
    server.put(uid, { metadata: { namespace: "lb" }, spec: { template: { spec } } });
    for (const nodeName of nodes)
      server.put(`${paths.pods}/${nodeName}`, {
        metadata: { namespace: "lb", ownerReferences: [{ uid }] },
        spec: { ...spec, nodeName },
        status: { conditions: [{ type: "Ready", status: "True" }] },
      });
  }

  beforeEach(() => {
    world.hasConnections = false;
    server.put(`${paths.leases}/n1`, nodeLease("n1", "192.0.2.1", ["203.0.113.1"]));
  });

  it.each([
    ["kube-vip", kubeVip],
    ["kube-vip with the affinity of version 0.4.0", earlierRecipe],
    ["speaker", speaker()],
  ])("does not stop the only %s, also without a Service (Q6)", async (_, template) => {
    run(template, "n1");
    await guard();
    expect(server.list(paths.events)).toMatchObject([{ reason: "OnlyNode" }]);
    server.put(`${paths.services}/web`);
    await guard();
    expect(isDraining()).toBe(false);
    run(template, "n2");
    await guard();
    expect(isDraining()).toBe(true);
  });

  it("works beside kubeadm's label, and brings kube-vip back when its last other pod is gone (Q6)", async () => {
    for (const node of ["n1", "n2"]) label(node, "");
    run(kubeVip, "n1", "n2");
    await guard();
    expect(isDraining()).toBe(true);
    expect(server.list(paths.events)).toEqual([]);
    for (const node of ["n1", "n2"]) server.put(`${paths.pods}/${node}`);
    const stop = new AbortController();
    const other = guard(stop.signal);
    await until(() => !isDraining());
    stop.abort();
    await other;
    expect(labels()).toEqual(["", ""]);
  });

  it.each([
    ["kube-vip with the affinity of version 0.4.0", () => run(earlierRecipe, "n1", "n2")],
    ["a speaker that ignores the label", () => run(speaker("--ignore-exclude-lb"), "n1", "n2")],
    [
      "a static pod",
      () => {
        run(kubeVip, "n1", "n2");
        server.put(`${paths.daemonSets}/announcer`);
      },
    ],
    ["an unknown program", () => undefined],
  ])("says that it can't stop %s on a node with kubeadm's label", async (_, prepare) => {
    label("n1", "");
    prepare();
    await guard();
    expect(server.list(paths.events)).toMatchObject([
      { reason: "DrainUnguarded", message: expect.stringContaining(drainingLabel) },
    ]);
  });
});

describe("the uninstall", () => {
  it("removes only baton's labels, and names the nodes that did not answer (Q5)", async () => {
    label("n1", "baton");
    label("n2", "true");
    server.put(`${paths.leases}/n1`, nodeLease("n1", "192.0.2.1", [], "removed"));
    expect(await uninstall(api, settings, log, new AbortController().signal)).toEqual(["n2"]);
    expect(labels()).toEqual([undefined, "true"]);
  });

  it("fails while the API is down", async () => {
    server.setDown(true);
    await expect(uninstall(api, settings, log, new AbortController().signal)).rejects.toThrow(/could not uninstall/);
  });
});
