/** A floating address and a Service's addresses behind one interface, so that the same faults can meet both. */
import type { Host } from "../../support/topology.ts";
import { balanced, Site } from "../balanced/site.ts";
import type { TrafficCalls } from "../balanced/traffic.script.ts";
import { Lan } from "../floating/lan.ts";
import { Actor } from "../kernel/actor.ts";

export interface Subject {
  readonly addresses: readonly string[];
  readonly client: Actor<TrafficCalls>;
  readonly source: Host;
  readonly target: Host;
  /**
   * The protocols that survive the loss of baton's tables, and a first packet while the peer or its port counts as silent. Floating addresses
   * keep their UDP flows in those tables, and take such a datagram for a new flow.
   */
  readonly robustProtocols: readonly ("tcp" | "udp")[];
  /** When the probes leave that may all be lost. Floating addresses need probes only without an agent, and forgive one. */
  readonly lostProbesMs: readonly number[];
  moveTo(host: "source" | "target"): void;
  /** Waits until the target would ask the source about unknown packets. */
  untilReady(): Promise<void>;
  killAgents(): Promise<void>;
  startAgents(): Promise<void>;
  signalAgent(host: "source" | "target", signal: "SIGSTOP" | "SIGCONT"): void;
}

export async function floatingAddress(resources: AsyncDisposableStack): Promise<Subject> {
  const lan = resources.use(new Lan(4, ["source", "target"]));
  const actorIn = async (name: string) =>
    resources.use(await Actor.start<TrafficCalls>(lan.machine(name), "../balanced/traffic.script.ts"));
  lan.move("source");
  for (const host of lan.hosts) {
    lan.sh(host, "sysctl -qw net.ipv4.ip_nonlocal_bind=1");
    await (await actorIn(host)).call("serve", [lan.address]);
  }
  await lan.install();
  return {
    addresses: [lan.address],
    client: await actorIn("far"),
    source: lan.machine("source"),
    target: lan.machine("target"),
    robustProtocols: ["tcp"],
    lostProbesMs: [0],
    moveTo: (host) => lan.move(host),
    untilReady: () => lan.untilHealthy("target"),
    async killAgents() {
      for (const host of lan.hosts) await lan.kill(`agent-${host}`, "SIGKILL");
    },
    async startAgents() {
      for (const host of lan.hosts) lan.startAgent(host);
      for (const host of lan.hosts) await lan.untilHealthy(host);
    },
    signalAgent: (host, signal) => lan.signal(`agent-${host}`, signal),
  };
}

export async function service(resources: AsyncDisposableStack): Promise<Subject> {
  const site = resources.use(new Site());
  await site.start();
  const nodes = { source: await site.addNode(), target: await site.addNode() };
  await site.startAgents();
  return {
    addresses: balanced,
    client: site.client,
    source: nodes.source.host,
    target: nodes.target.host,
    robustProtocols: ["tcp", "udp"],
    lostProbesMs: [0, 200],
    moveTo: (host) => site.announce(nodes[host]),
    untilReady: () => site.knows(nodes.target, 1),
    async killAgents() {
      for (const { agent } of site.nodes) await agent.end("SIGKILL");
    },
    startAgents: () => site.startAgents(),
    signalAgent: (host, signal) => (signal === "SIGSTOP" ? nodes[host].agent.pause() : nodes[host].agent.resume()),
  };
}
