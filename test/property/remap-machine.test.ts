/**
 * Checks that every packet of an open connection reaches its owner, in whatever order nodes, store and trackers answer
 * (SPEC O2).
 */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { ReturnPath } from "../../src/core/api/policy.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import type { Port } from "../../src/core/flow/port.ts";
import { FakeCluster, publicA, publicB, sourceLostMs } from "../support/fake-cluster.ts";
import { type FakeNode, flowPort } from "../support/fake-node.ts";
import { brokenInvariants, entryOf, translationOf } from "../support/packet-invariants.ts";

type Op =
  | {
      readonly kind: "order" | "hear" | "skip" | "repeat" | "disconnect" | "reconnect" | "cut-off" | "power-cycle";
      readonly node: number;
    }
  | { readonly kind: "write" | "fail-write" | "answer" | "prove" | "evaluate" | "crash" | "settle" }
  | { readonly kind: "tick"; readonly ms: number }
  | {
      readonly kind: "create";
      readonly address: number;
      readonly target: number;
      readonly follow: boolean;
      readonly returnPath: ReturnPath;
      readonly steered: boolean;
      readonly ports: readonly Port[] | undefined;
    }
  | { readonly kind: "abort" | "cut"; readonly remap: number }
  | { readonly kind: "open" | "close"; readonly address: number; readonly node: number };

const node = fc.nat({ max: 5 });
const address = fc.nat({ max: 1 });
const remap = fc.nat({ max: 3 });
const opArbitrary: fc.Arbitrary<Op> = fc.oneof(
  { weight: 12, arbitrary: fc.record({ kind: fc.constantFrom("order", "hear"), node }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constantFrom("skip", "repeat"), node }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("disconnect"), node }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("reconnect"), node }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constantFrom("cut-off", "power-cycle"), node: fc.nat({ max: 2 }) }) },
  { weight: 6, arbitrary: fc.record({ kind: fc.constantFrom("write", "answer", "prove") }) },
  { weight: 6, arbitrary: fc.record({ kind: fc.constant("evaluate") }) },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant("settle") }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constantFrom("crash", "fail-write") }) },
  {
    weight: 3,
    arbitrary: fc.record({ kind: fc.constant("tick"), ms: fc.constantFrom(100, 2_500, 11_000, sourceLostMs + 5_000) }),
  },
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant("create"),
      address,
      target: fc.nat({ max: 2 }),
      follow: fc.constant(true),
      returnPath: fc.constantFrom("channel", "direct"),
      steered: fc.boolean(),
      ports: fc.constantFrom(undefined, undefined, undefined, [flowPort], ["udp/53"] as const),
    }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constantFrom("abort", "cut"), remap }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constantFrom("open", "close"), address, node: fc.nat({ max: 2 }) }) },
);

class Simulation {
  readonly cluster = new FakeCluster({ instances: 3, gateways: 2 });
  readonly broken: string[] = [];
  /** Instances whose hosts were cut off or restarted at some time. Only these may be lost. */
  readonly #mayBeLost = new Set<string>();

  /** Describes the remaps that ended as source-lost without a reason. */
  lostWithoutReason(): string[] {
    return this.cluster.published.flatMap(({ id, source, outcome }) =>
      outcome === "source-lost" && !this.#mayBeLost.has(source)
        ? [`${id} ended as source-lost, but the host of ${source} was never cut off or restarted`]
        : [],
    );
  }

  async begin(): Promise<void> {
    this.cluster.connectAll();
    await this.cluster.settle();
    await this.cluster.addAddress(publicA, "vm-a");
    await this.cluster.addAddress(publicB, "vm-b");
    this.cluster.node("vm-a").open(publicA, 3);
    this.cluster.node("vm-b").open(publicB, 3);
    await this.cluster.settle();
    this.cluster.slowStore = true;
    this.cluster.slowTracker = true;
    this.cluster.slowEvaluation = true;
    for (const each of this.cluster.nodes) each.onApply = () => this.check(each);
  }

  check(at: FakeNode): void {
    const { agents, gateways } = this.cluster;
    for (const text of brokenInvariants(agents, gateways)) this.broken.push(`after ${at.name} applied: ${text}`);
  }

  async run(op: Op): Promise<void> {
    const { cluster } = this;
    const nodeAt = (index: number) => cluster.nodes[index % cluster.nodes.length] as FakeNode;
    const addressAt = (index: number): IpAddress => (index === 0 ? publicA : publicB);
    switch (op.kind) {
      case "order":
        cluster.order(nodeAt(op.node));
        break;
      case "hear":
        cluster.hear(nodeAt(op.node));
        break;
      case "skip": {
        const { inbox } = nodeAt(op.node);
        inbox.splice(0, inbox.length - 1);
        break;
      }
      case "repeat": {
        const { inbox, outbox } = nodeAt(op.node);
        inbox.push(...inbox.slice(-1));
        outbox.push(...outbox.slice(-1));
        break;
      }
      case "disconnect":
        cluster.disconnect(nodeAt(op.node));
        break;
      case "reconnect": {
        const back = nodeAt(op.node);
        back.answers = true;
        if (back.session === undefined) cluster.connect(back);
        break;
      }
      case "cut-off":
        cluster.cutOff(cluster.agents[op.node] as FakeNode);
        this.#mayBeLost.add(nodeAt(op.node).name);
        break;
      case "power-cycle":
        cluster.disconnect(nodeAt(op.node));
        nodeAt(op.node).powerCycle();
        this.#mayBeLost.add(nodeAt(op.node).name);
        break;
      case "write":
        cluster.finishWrite();
        break;
      case "fail-write":
        if (cluster.failWrite()) await cluster.flush();
        if (cluster.lost !== undefined) cluster.lead();
        break;
      case "answer":
        cluster.answerTracker();
        break;
      case "prove":
        cluster.prove();
        break;
      case "evaluate":
        cluster.evaluate();
        break;
      case "crash":
        cluster.lead();
        break;
      case "settle":
        await cluster.settle();
        break;
      case "tick":
        await cluster.tick(op.ms);
        break;
      case "create": {
        const target = cluster.agents[op.target % cluster.agents.length] as FakeNode;
        const route = op.steered ? ({ steer: "source" } as const) : { returnPath: op.returnPath };
        void cluster.create(addressAt(op.address), target.name, {
          follow: op.follow,
          ...route,
          ...(op.ports && { ports: op.ports }),
        });
        break;
      }
      case "abort":
      case "cut": {
        const open = cluster.remaps.list(undefined, true);
        const chosen = open[op.remap % Math.max(1, open.length)];
        if (chosen !== undefined) void cluster.remaps.command(chosen.id, { kind: op.kind, by: "test" }, "test");
        break;
      }
      case "open": {
        const agent = cluster.agents[op.node] as FakeNode;
        if (this.#arrivesAt(agent, addressAt(op.address))) agent.open(addressAt(op.address), 1);
        break;
      }
      case "close":
        (cluster.agents[op.node] as FakeNode).close(addressAt(op.address));
        break;
      default:
        op satisfies never;
    }
    await cluster.flush();
  }

  /** True if a gateway sends new connections for the address to this agent, or to a relay that passes them to it. */
  #arrivesAt(agent: FakeNode, to: IpAddress): boolean {
    return this.cluster.gateways.some(({ gatewayState }) => {
      const own = gatewayState && translationOf(gatewayState, to);
      const entry = this.cluster.agents.find((each) => own && each.hello().privateAddresses.includes(own));
      const egress = entryOf(entry, to)?.egress;
      if (egress?.kind !== "relay") return entry === agent;
      return entry?.agentState?.links.find(({ id }) => id === egress.link)?.peer === agent.name;
    });
  }

  /** Connects all nodes again, closes all connections and ends all relays. Afterwards, no remap may be left. */
  async finish(): Promise<void> {
    const { cluster } = this;
    cluster.slowStore = false;
    cluster.slowTracker = false;
    if (cluster.lost !== undefined) cluster.lead();
    while (cluster.finishWrite()) await cluster.flush();
    for (const agent of cluster.agents) agent.answers = true;
    cluster.connectAll();
    for (const agent of cluster.agents) for (const to of [publicA, publicB]) agent.close(to);
    await cluster.until(() => cluster.remaps.list(undefined, true).length === 0, 120);
    for (const { address: relayed, instance, relay, ports = [] } of cluster.inventory.addresses().items) {
      if (relay !== undefined) await cluster.created(relayed, instance);
      for (const mapping of ports)
        if (mapping.relay !== undefined) await cluster.created(relayed, mapping.instance, { ports: [mapping.port] });
    }
    await cluster.until(() => cluster.remaps.list(undefined, true).length === 0, 120);
    await cluster.settle();
  }
}

describe("a cluster in which messages are delayed, repeated and lost", () => {
  it("delivers the packets of every open connection, and leaves no state behind", async () => {
    await fc.assert(
      fc.property(fc.array(opArbitrary, { minLength: 20, maxLength: 160, size: "max" }), async (ops) => {
        const simulation = new Simulation();
        await simulation.begin();
        for (const op of ops) {
          await simulation.run(op);
          expect(simulation.broken).toEqual([]);
        }
        await simulation.finish();
        expect([...simulation.broken, ...simulation.lostWithoutReason()]).toEqual([]);
        for (const agent of simulation.cluster.agents) {
          expect(agent.agentState?.links).toEqual([]);
          expect(agent.refused).toEqual([]);
          for (const entry of agent.agentState?.addresses ?? []) {
            const holder = simulation.cluster.cluster.inventory.addresses.get(entry.address)?.instance;
            expect(entry).toMatchObject({
              egress: { kind: "normal" },
              follows: [],
              holdOpens: agent.name !== holder,
              watchDrain: false,
            });
          }
        }
        for (const { gatewayState } of simulation.cluster.gateways) {
          expect(gatewayState?.proofs).toEqual([]);
          expect(gatewayState?.accepts.filter(({ ports }) => ports === undefined)).toEqual([]);
        }
      }),
      { numRuns: Number(process.env["BATON_PROPERTY_RUNS"] ?? 150) },
    );
  });
});
