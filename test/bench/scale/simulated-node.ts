/**
 * An agent or a gateway without a kernel: it speaks to real coordinators and NATS servers through the product's own
 * clients, and does at once whatever it is told.
 */
import { randomBytes } from "node:crypto";
import type { Bus } from "../../../src/cluster/bus/bus.ts";
import { FlowPublisher } from "../../../src/cluster/bus/flow-publisher.ts";
import { NodeClient } from "../../../src/cluster/rpc/client/node-client.ts";
import { desiredStateCodec } from "../../../src/cluster/rpc/codec/desired-state.ts";
import { type IpAddress, ipAddressFromBytes } from "../../../src/core/flow/address.ts";
import type { Fence } from "../../../src/core/node/fence.ts";
import type { AgentState, GatewayState } from "../../../src/core/node/state.ts";
import { type BarrierReport, emptyStatus, type NodeHello, type NodeStatus } from "../../../src/core/node/status.ts";

export interface SimulatedNodeOptions {
  readonly kind: "agent" | "gateway";
  readonly index: number;
  /** Private addresses of an agent. */
  readonly privateAddresses: readonly IpAddress[];
  readonly endpoints: readonly string[];
  readonly bus: Bus;
  readonly shards: number;
}

/** A retiring translation is reported as removed after this time. */
const retireMs = 50;

/** The address that is `offset` after 10.1.0.0, for instances, or 198.18.0.0, for the public. */
export function addressAt(offset: number, network: "private" | "public"): IpAddress {
  const number = (network === "private" ? 0x0a010000 : 0xc6120000) + offset;
  return ipAddressFromBytes(Uint8Array.of(number >>> 24, (number >>> 16) & 255, (number >>> 8) & 255, number & 255));
}

export function agentName(index: number): string {
  return `vm-${String(index).padStart(5, "0")}`;
}

export class SimulatedNode implements AsyncDisposable {
  readonly name: string;
  readonly #options: SimulatedNodeOptions;
  readonly #client: NodeClient<"agent"> | NodeClient<"gateway">;
  #publisher: FlowPublisher | undefined;
  readonly #end = new AbortController();
  readonly #boot = randomBytes(16).toString("hex");
  readonly #barriers = new Map<string, BarrierReport | undefined>();
  readonly #retiredAtMs = new Map<IpAddress, number>();
  readonly #running: Promise<void>;
  #held: Fence | undefined;
  #agent: AgentState | undefined;
  #gateway: GatewayState | undefined;
  /** When the newest state of a term was applied first. */
  servedAtMs = 0;

  constructor(options: SimulatedNodeOptions) {
    const { kind, index, endpoints } = options;
    this.#options = options;
    this.name = kind === "agent" ? agentName(index) : `gw${index + 1}`;
    const common = { endpoints, hello: () => this.#hello(), onEvent: () => undefined };
    this.#client =
      kind === "agent"
        ? new NodeClient({ ...common, codec: desiredStateCodec("agent") })
        : new NodeClient({ ...common, codec: desiredStateCodec("gateway") });
    this.#running = this.#run();
  }

  /** Term of the newest state that it has applied; 0: none. */
  get term(): bigint {
    return this.#held?.term ?? 0n;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#end.abort(new Error("the measurement has ended"));
    await Promise.all([this.#running, this.#client[Symbol.asyncDispose](), this.#publisher?.[Symbol.asyncDispose]()]);
  }

  #hello(): NodeHello {
    const { kind, index, privateAddresses } = this.#options;
    const own = kind === "agent" ? privateAddresses : [addressAt(0xfe0000 + index, "private")];
    const card = (index + (kind === "agent" ? 0 : 0x800000)).toString(16).padStart(6, "0");
    return {
      name: this.name,
      kind,
      boot: this.#boot,
      version: "0.1.0",
      ...(this.#held && { held: this.#held }),
      ...(kind === "agent" && { kernel: index.toString(16).padStart(48, "0") }),
      devices: [
        {
          name: "eth0",
          linkAddress: `02:00:00:${card.match(/../g)?.join(":")}`,
          mtu: 1500,
          addresses: own.map((address) => ({ address, prefixLength: 8 })),
        },
      ],
      privateAddresses: kind === "agent" ? own : [],
      channels: kind === "agent" ? ["direct", "vxlan"] : [],
      publicMtu: kind === "gateway" ? 1500 : 0,
      resetsConnections: true,
    };
  }

  async #run(): Promise<void> {
    const { signal } = this.#end;
    try {
      for await (const { fence, state } of this.#client.states(signal)) {
        if (fence.term !== this.term) this.servedAtMs = performance.now();
        this.#held = fence;
        if ("mappings" in state) this.#gateway = state;
        else this.#agent = state;
        this.#publishBarriers();
        this.#retire();
        this.#report();
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  #publishBarriers(): void {
    const wanted = this.#agent?.barriers ?? [];
    for (const id of this.#barriers.keys()) if (!wanted.some((barrier) => barrier.id === id)) this.#barriers.delete(id);
    for (const { id, address, snapshot } of wanted) {
      if (this.#barriers.has(id)) continue;
      this.#barriers.set(id, undefined);
      this.#publisher ??= this.#newPublisher();
      const told = snapshot ? this.#publisher.snapshot(address, []) : this.#publisher.barrier(id, address);
      void told.then(
        (positions) => {
          this.#barriers.set(id, { id, positions, flows: 0 });
          this.#report();
        },
        () => this.#barriers.delete(id),
      );
    }
  }

  #newPublisher(): FlowPublisher {
    const { bus, shards } = this.#options;
    const [onSnapshotNeeded, onError] = [() => undefined, () => undefined];
    return new FlowPublisher({
      bus,
      instance: this.name,
      shards,
      boot: Buffer.from(this.#boot, "hex"),
      onSnapshotNeeded,
      onError,
    });
  }

  #retire(): void {
    const retiring = (this.#gateway?.accepts ?? []).filter((accept) => accept.retiring).map((accept) => accept.private);
    for (const address of this.#retiredAtMs.keys()) if (!retiring.includes(address)) this.#retiredAtMs.delete(address);
    for (const address of retiring) {
      if (this.#retiredAtMs.has(address)) continue;
      this.#retiredAtMs.set(address, performance.now() + retireMs);
      setTimeout(() => this.#report(), retireMs + 1).unref();
    }
  }

  #report(): void {
    if (!this.#end.signal.aborted) this.#client.report(this.#status());
  }

  #status(): NodeStatus {
    const common = { ...emptyStatus, ...(this.#held && { applied: this.#held }) };
    if (this.#gateway !== undefined) {
      const now = performance.now();
      return {
        ...common,
        proofs: this.#gateway.proofs.map(({ id, mtu }) => ({ id, sender: this.name, mtu })),
        retired: [...this.#retiredAtMs].flatMap(([address, atMs]) => (atMs <= now ? [address] : [])),
      };
    }
    const { addresses = [], links = [] } = this.#agent ?? {};
    return {
      ...common,
      barriers: [...this.#barriers.values()].filter((barrier) => barrier !== undefined),
      loads: addresses.flatMap(({ follows }) => follows.map(({ loadId }) => ({ id: loadId, entries: 0 }))),
      drains: addresses
        .filter(({ watchDrain, follows }) => watchDrain || follows.length > 0)
        .map(({ address, generation }) => ({ address, generation, open: 0, atSwitch: 0, opened: 0, cut: 0 })),
      links: links.map(({ id }) => ({ id, ...quietLink })),
    };
  }
}

const quietLink = {
  followedPackets: 0n,
  followedBytes: 0n,
  returnedPackets: 0n,
  returnedBytes: 0n,
  unknownPackets: 0n,
  refusedPackets: 0n,
  superseded: 0n,
  probesSent: 0n,
  probesAnswered: 0n,
};
