/** What the agent of a Kubernetes node and its rules cost in a large cluster. The API, kube-proxy and the peers are imitated. */
import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { IpAddress } from "../../src/core/flow/address.ts";
import { linkAddressOf } from "../../src/host/dataplane/balanced/layout.ts";
import { sleep } from "../../src/runtime/retry.ts";
import { killed } from "../support/killed.ts";
import { nodeLease, paths, serviceObject } from "../support/kubernetes-objects.ts";
import { Site, type SiteNode, sh, until } from "../system/balanced/site.ts";
import { type LoadName, loads, type Path } from "./cost/loads.ts";
import { Meter } from "./cost/meter.ts";
import { processorNsOf } from "./cost/process-time.ts";
import type { Cost } from "./cost/rounds.ts";
import { Installation } from "./floating/installation.ts";
import { type Memory, memoryOf } from "./floating.ts";

export const kubernetesDefaults = { rounds: 201, seconds: 65 } as const;
const services = Array.from({ length: 1_000 }, (_, at) => `10.8.${at >> 8}.${at & 0xff}`);
const peers = Array.from({ length: 100 }, (_, at) => `10.0.1.${100 + at}` as IpAddress);

interface Options {
  readonly rounds: number;
  readonly seconds: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface KubernetesResult {
  readonly bench: "kubernetes";
  readonly atRest: readonly { readonly load: LoadName; readonly baton: Cost; readonly control: Cost }[];
  readonly idle: Memory & Readonly<Record<"processorShare" | "writes" | "seconds", number>>;
}

export async function benchKubernetes({ rounds, seconds, say, signal }: Options): Promise<KubernetesResult> {
  say("compiling the package");
  using installation = new Installation();
  installation.build();
  await using site = new Site();
  await site.start();
  const [plain, control, baton] = [await site.addNode(), await site.addNode(), await site.addNode()];
  const [baseline, ...others] = [
    await pathThrough(site, plain),
    await pathThrough(site, control),
    await pathThrough(site, baton),
  ];
  await addCluster(site, baton.addresses[0] as IpAddress);
  const pid = await startAgent(site, baton, installation);
  await using meter = await Meter.start(baseline, others);
  const atRest = [];
  for (const load of Object.keys(loads) as LoadName[]) {
    signal.throwIfAborted();
    say(loads[load].title);
    const costOf = await meter.measure(load, rounds);
    atRest.push({ load, baton: costOf(baton.name), control: costOf(control.name) });
  }
  say("the idle agent");
  const [beforeNs, before] = [processorNsOf(pid), await site.api.call("writes")];
  await sleep(seconds * 1_000, signal);
  const processorShare = (processorNsOf(pid) - beforeNs) / (seconds * 1e9);
  if (sh(baton.host, "nft list set ip baton_services dead").includes("elements")) throw new Error("peers have died");
  const writes = (await site.api.call("writes")) - before;
  return { bench: "kubernetes", atRest, idle: { ...memoryOf(pid), processorShare, writes, seconds } };
}

/** A Service that only this node announces. */
async function pathThrough(site: Site, node: SiteNode): Promise<Path> {
  const number = site.nodes.indexOf(node) + 1;
  const [address, server] = [`10.0.9.${number}`, `10.244.${number}.2`];
  const ports = [5_000, 5_001].flatMap((port) => ["TCP", "UDP"].map((protocol) => ({ protocol, port })));
  await site.api.call("put", `${paths.services}/${node.name}`, serviceObject([address], {}, { ports }));
  sh(node.host, `nft add rule ip kube-proxy services ip daddr ${address} dnat to ${server}`);
  site.router.ip(`route add ${address} via ${node.addresses[0]}`);
  // Checksums in software would hide the cost of the rules.
  for (const [host, device] of [
    [node.host, "eth0"],
    [node.host, "cni0"],
    [site.pods, node.name],
    [site.outside, "eth0"],
    [site.router, "out"],
    [site.router, "lan1"],
  ] as const)
    host.exec("ethtool", "-K", device, "tx", "on");
  return { name: node.name, client: site.outside.name, server: site.pods.name, address, private: server };
}

/** Each Service has two claimants. One namespace returns the heartbeats for all of them. */
async function addCluster(site: Site, subject: IpAddress): Promise<void> {
  const { host } = await site.addNode();
  const answer = (peer: IpAddress): string => `${linkAddressOf(peer, "probe")} : ${linkAddressOf(peer)}`;
  sh(
    host,
    `for each in ${peers.join(" ")}; do echo address add $each dev eth0; done | ip -batch -
    ip link add peers up mtu 1500 type vxlan id 1 local ${peers[0]} remote ${subject} dstport 7431 nolearning
    nft 'table netdev peers { chain answer { type filter hook ingress device peers priority 0
      ether saddr set ether daddr map { ${peers.map(answer).join(", ")} } ether daddr set ${linkAddressOf(subject, "answer")} fwd to peers; }; }'`,
  );
  // About the size of a real Service with its managed fields.
  const metadata = { annotations: { note: "x".repeat(2_000) } };
  await Promise.all([
    ...services.map((address, at) =>
      site.api.call("put", `${paths.services}/s${at}`, serviceObject([address], metadata)),
    ),
    ...peers.map((peer, number) => {
      const claims = services.filter((_, at) => at % (peers.length / 2) === number >> 1);
      return site.api.call("put", `${paths.leases}/p${number}`, nodeLease(`p${number}`, peer, claims));
    }),
  ]);
}

async function startAgent(site: Site, node: SiteNode, { directory, baton, env }: Installation): Promise<number> {
  const file = join(directory, "agent.yaml");
  const kubernetes = {
    addresses: node.addresses,
    namespace: "baton",
    ...(await site.api.call("access")),
  };
  writeFileSync(file, JSON.stringify({ kubernetes, admin: { listen: "0.0.0.0:7432" } }));
  const agent = spawn("ip", ["netns", "exec", node.host.name, baton, "agent", "--config", file], {
    env: { ...env, BATON_KUBERNETES_NODE: node.name },
    stdio: ["ignore", "ignore", "inherit"],
  });
  site.resources.defer(() => killed(agent));
  await until("the agent", async () => (await site.admin(node, "readyz")) === "ready\n");
  return agent.pid ?? Number.NaN;
}

export function kubernetesTable({ atRest, idle }: KubernetesResult): string {
  const line = (title: string, ...cells: readonly string[]): string =>
    title.padEnd(38) + cells.map((cell) => cell.padStart(25)).join("");
  const ratioOf = ({ ratio }: Cost): string =>
    `${ratio.median.toFixed(3)} (${ratio.lower.toFixed(2)} to ${ratio.upper.toFixed(2)})`;
  const [resident, anonymous, peak] = [idle.residentBytes, idle.anonymousBytes, idle.peakBytes].map(
    (bytes) => `${(bytes / 1e6).toFixed(1)} MB`,
  );
  return [
    line("at rest", "without baton", "ratio (quartiles)", "control"),
    ...atRest.map(({ load, baton, control }) =>
      line(loads[load].title, `${(baton.baselineNs / 1_000).toFixed(2)} µs`, ratioOf(baton), ratioOf(control)),
    ),
    "",
    `With ${services.length} Services and ${peers.length} peers, the agent has ${resident}, of that ${anonymous} anonymous; the peak was ${peak}.`,
    `In ${idle.seconds} s it used ${(idle.processorShare * 100).toFixed(2)} % of a processor, and wrote ${idle.writes} times to the API.`,
  ].join("\n");
}
