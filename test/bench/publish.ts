/** 100,000 open connections at a source: how long its agent takes to publish them, and how long that blocks the event loop. */
import { Actor, agentFlags } from "../system/kernel/actor.ts";
import type { FullSourceCalls } from "../system/kernel/full-source.script.ts";
import { Namespace } from "../system/kernel/namespace.ts";

const own = "10.77.0.11";
/** Connections per process. The number of file descriptors is limited, by default to 20,000. */
const perProcess = 12_500;
const ports = Array.from({ length: 8 }, (_, index) => 8_001 + index);
export const publishedFlows: number = perProcess * ports.length;
export const publishDefaults = { rounds: 3 } as const;

export type Publication = Awaited<ReturnType<FullSourceCalls["publish"]>> & {
  /** True before a remap, when the agent's table has all flows. False at the agent's start. */
  readonly wasKnown: boolean;
};

/** Each round publishes once for each of the two cases. */
export async function benchPublish(rounds: number, signal?: AbortSignal): Promise<readonly Publication[]> {
  using host = new Namespace("manysrc");
  using clients = new Namespace("manysrc-c");
  host.connect("eth0", `${own}/24`, clients, "eth0", "10.77.0.1/24");
  clients.ip("addr add 198.51.100.2/32 dev lo");
  host.ip("route add 198.51.100.2 via 10.77.0.1");
  clients.ip(`route replace ${own} dev eth0 src 198.51.100.2`);
  clients.exec("sysctl", "-qw", "net.ipv4.ip_local_port_range=1024 65535");
  host.exec(
    "nft",
    "add table t; add chain t c { type filter hook input priority 0; }; add rule t c ct state new counter",
  );
  await using processes = new AsyncDisposableStack();
  const start = async (namespace: Namespace) =>
    processes.use(await Actor.start<FullSourceCalls>(namespace, "full-source.script.ts", agentFlags));
  for (const port of ports) {
    const [server, client] = await Promise.all([start(host), start(clients)]);
    const listener = await server.call("listen", own, port);
    await Promise.all([server.call("accept", listener, perProcess), client.call("connect", own, port, perProcess)]);
  }

  const agent = await start(host);
  const published: Publication[] = [];
  for (let round = 0; round < rounds; round++)
    for (const wasKnown of [true, false]) {
      signal?.throwIfAborted();
      const address = own as Parameters<FullSourceCalls["publish"]>[0];
      published.push({ ...(await agent.call("publish", address, wasKnown)), wasKnown });
    }
  return published;
}

export function publishTable(published: readonly Publication[]): string {
  const line = ({ wasKnown, flows, tookMs, heldMs }: Publication): string =>
    `${wasKnown ? "before a remap" : "at the start  "}  ${flows} flows in ${Math.round(tookMs)} ms, event loop blocked for ${heldMs.toFixed(1)} ms`;
  return published.map(line).join("\n");
}
