/**
 * Measures the processor time of the hop through a gateway: what a path needs beyond the same path without a gateway,
 * divided by what plain routing needs beyond it. Each variant has a network of its own.
 */
import { startGatewayKernel } from "../system/gateway/kernel.ts";
import { Namespace } from "../system/kernel/namespace.ts";
import { before } from "../unit/host/dataplane/gateway-states.ts";
import { type LoadName, loads, type Path } from "./cost/loads.ts";
import { Meter } from "./cost/meter.ts";

const variants = {
  plain: "plain routing",
  control: "control",
  nat: "tracked NAT",
  normal: "normal way",
  fast: "fast path",
} as const;
type Variant = keyof typeof variants;
const names = Object.keys(variants) as Variant[];

export interface HopCost {
  readonly load: LoadName;
  /** What plain routing adds to one operation. */
  readonly plainNs: number;
  /** Plain routing is 1. */
  readonly costs: Readonly<Record<Variant, number>>;
}

export interface HopOptions {
  readonly rounds: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

const measured: readonly LoadName[] = ["udpIn", "udpOut", "tcpEcho", "tcpIn", "tcpNew"];
const at = { client: "198.18.0.2", router: "198.51.100.2", public: "203.0.113.10", server: "10.77.0.11" } as const;
const nat = `table ip nat {
  chain inward { type nat hook prerouting priority dstnat; dnat to ip daddr map { ${at.public} : ${at.server} }; }
  chain outward { type nat hook postrouting priority srcnat; snat to ip saddr map { ${at.server} : ${at.public} }; }
}`;

export async function measureHop({ rounds, say, signal }: HopOptions): Promise<readonly HopCost[]> {
  await using resources = new AsyncDisposableStack();
  const paths: Path[] = [];
  for (const variant of names) paths.push(await pathThrough(variant, resources));
  await using meter = await Meter.start(pathWithoutGateway(resources), paths);
  const rows: HopCost[] = [];
  for (const load of measured) {
    signal.throwIfAborted();
    say(`the hop: ${loads[load].title}`);
    const costOf = await meter.measure(load, rounds);
    const plainNs = costOf("plain").extraNs;
    const costs = Object.fromEntries(names.map((name) => [name, costOf(name).extraNs / plainNs]));
    rows.push({ load, plainNs, costs: costs as HopCost["costs"] });
  }
  return rows;
}

export function hopTable(rows: readonly HopCost[]): string {
  const line = (title: string, cells: readonly string[]): string =>
    title.padEnd(40) + cells.map((cell) => cell.padStart(15)).join("");
  const compared = names.filter((name) => name !== "plain");
  return [
    line("cost of the hop, plain routing = 1", Object.values(variants)),
    ...rows.map(({ load, plainNs, costs }) =>
      line(loads[load].title, [
        `${(plainNs / 1_000).toFixed(2)} µs`,
        ...compared.map((name) => costs[name].toFixed(2)),
      ]),
    ),
  ].join("\n");
}

/** The gateway reaches the client by its default route, as it reaches the Internet. */
async function pathThrough(variant: Variant, resources: AsyncDisposableStack): Promise<Path> {
  const { client, server } = ends(variant, resources);
  const gateway = resources.use(new Namespace(`hop-${variant}-gateway`));
  // The reverse-path filter is set as on Debian.
  gateway.exec("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv4.conf.all.rp_filter=2");
  gateway.connect("eth0", "198.51.100.1/24", client, "eth0", `${at.router}/24`);
  gateway.connect("eth1", "10.77.0.1/24", server, "eth0", `${at.server}/24`);
  gateway.ip(`route add default via ${at.router}`);
  client.ip(`route add default via 198.51.100.1 src ${at.client}`);
  server.ip("route add default via 10.77.0.1");
  if (variant === "nat") gateway.exec("nft", nat);
  if (variant === "normal" || variant === "fast")
    resources.use(await startGatewayKernel(gateway, before, variant === "fast"));
  const address = variant === "plain" || variant === "control" ? at.server : at.public;
  return { name: variant, client: client.name, server: server.name, address, private: at.server };
}

function pathWithoutGateway(resources: AsyncDisposableStack): Path {
  const { client, server } = ends("none", resources);
  client.connect("eth0", `${at.router}/24`, server, "eth0", `${at.server}/24`);
  client.ip(`route add default via ${at.server} dev eth0 onlink src ${at.client}`);
  server.ip(`route add default via ${at.router} dev eth0 onlink`);
  return { name: "none", client: client.name, server: server.name, address: at.server };
}

function ends(name: string, resources: AsyncDisposableStack): Record<"client" | "server", Namespace> {
  const client = resources.use(new Namespace(`hop-${name}-client`));
  client.ip(`addr add ${at.client}/32 dev lo`);
  return { client, server: resources.use(new Namespace(`hop-${name}-server`)) };
}
