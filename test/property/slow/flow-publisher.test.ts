/** The real publisher and a tracker's real table, with a bus between them that loses, refuses and repeats messages. */
import { setImmediate as nextTurn } from "node:timers/promises";
import * as fc from "fast-check";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { BusError, type PublishOptions } from "../../../src/cluster/bus/bus.ts";
import { FlowPublisher } from "../../../src/cluster/bus/flow-publisher.ts";
import { decodeFlowEventBatch } from "../../../src/cluster/rpc/codec/flow-event-codec.ts";
import type { Flow } from "../../../src/core/flow/flow.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { ShardTable } from "../../../src/tracker/table.ts";
import { flowOf, keyOf, publicAddress } from "../../support/flows.ts";
import { MemoryBus } from "../../support/memory-bus.ts";

/** `lost`: neither stored nor answered. `unanswered`: stored, so the publisher repeats a message that the stream has. */
const fates = ["stored", "refused", "lost", "unanswered"] as const;
type Fate = (typeof fates)[number];
const roundTripMs = 100;
const timeoutMs = 1_000;

/** Gives each attempt to publish the next of the fates. A tracker applies each stored message at once. */
class FaultyBus extends MemoryBus {
  readonly table = new ShardTable();
  readonly #fates: Fate[];
  readonly #positions = new Map<string, bigint>();
  #inFlight = 0;
  inFlightMax = 0;
  gaps = 0;
  onMark: (position: bigint) => void = () => undefined;

  constructor(planned: readonly Fate[]) {
    super();
    this.#fates = [...planned];
  }

  override async publish(_subject: string, data: Uint8Array, { messageId }: PublishOptions): Promise<bigint> {
    const fate = this.#fates.shift() ?? "stored";
    const position = fate === "stored" || fate === "unanswered" ? this.#store(messageId, data) : undefined;
    this.inFlightMax = Math.max(this.inFlightMax, ++this.#inFlight);
    const isAnswered = fate === "stored" || fate === "refused";
    await new Promise((resolve) => setTimeout(resolve, isAnswered ? roundTripMs : timeoutMs));
    this.#inFlight--;
    if (position === undefined || !isAnswered) throw new BusError(fate);
    return position;
  }

  #store(messageId: string, data: Uint8Array): bigint {
    const known = this.#positions.get(messageId);
    if (known !== undefined) return known;
    const position = BigInt(this.#positions.size + 1);
    this.#positions.set(messageId, position);
    const batch = decodeFlowEventBatch(data);
    if (!batch.ok) throw new Error(batch.error);
    const applied = this.table.apply(position, batch.value);
    if (applied.kind === "applied" && applied.resync !== undefined) this.gaps++;
    if (["barrier", "snapshot-end"].includes(batch.value.body.kind)) this.onMark(position);
    return position;
  }
}

/** An agent whose flows have the ports from `oldest` to before `next`. */
class Instance {
  readonly flows = new Map<number, Flow>();
  readonly publisher: FlowPublisher;
  readonly broken: string[] = [];
  readonly #bus: FaultyBus;
  /** By position: whether the table was whole there, and which ports it had. */
  readonly #history = new Map<bigint, { isWhole: boolean; ports: ReadonlySet<number> }>();
  snapshotsNeeded = 0;
  pending = 0;
  #oldest = 0;
  #next = 0;

  constructor(bus: FaultyBus) {
    this.#bus = bus;
    bus.onMark = (position) => this.#history.set(position, { isWhole: bus.table.whole, ports: this.#tracked() });
    this.publisher = new FlowPublisher({
      bus,
      instance: "vm-a",
      shards: 1,
      boot: Buffer.alloc(16, 1),
      onSnapshotNeeded: () => {
        this.snapshotsNeeded++;
        this.publisher.snapshotShard(0, this.flows.values()).catch(() => undefined);
      },
      onError: () => undefined,
    });
  }

  open(count: number): void {
    for (const end = this.#next + count; this.#next < end; this.#next++) {
      const flow = flowOf(this.#next, "vm-a");
      this.flows.set(this.#next, flow);
      this.publisher.change(flow);
    }
  }

  close(count: number): void {
    for (const end = Math.min(this.#next, this.#oldest + count); this.#oldest < end; this.#oldest++) {
      this.flows.delete(this.#oldest);
      this.publisher.change({ ...flowOf(this.#oldest, "vm-a"), state: "closed" });
    }
  }

  /** The request may fail. If it gives a position, the table must be right there. */
  mark(kind: "barrier" | "snapshot"): void {
    const [oldest, next] = [this.#oldest, this.#next];
    const { publisher, flows } = this;
    this.pending++;
    (kind === "barrier" ? publisher.barrier("mark", publicAddress) : publisher.snapshot(publicAddress, flows.values()))
      .then(([position]) => {
        const { isWhole = false, ports = new Set<number>() } = this.#history.get(position?.sequence ?? 0n) ?? {};
        if (!isWhole) this.broken.push(`the table has a gap at a ${kind}`);
        if ([...ports].some((port) => port < oldest)) this.broken.push(`an ended flow is live at a ${kind}`);
        // A page of a snapshot may already lack a flow that has ended since (E9).
        if ([...flows.keys()].some((port) => port < next && !ports.has(port)))
          this.broken.push(`a ${kind} lacks a flow`);
      })
      .catch(() => undefined)
      .finally(() => this.pending--);
  }

  get isTracked(): boolean {
    const { table } = this.#bus;
    if (!table.whole || table.size !== this.flows.size) return false;
    return [...this.flows.keys()].every((port) => table.find(keyOf(port)).kind === "owned");
  }

  #tracked(): ReadonlySet<number> {
    return new Set([...this.#bus.table.flowsOf({ address: publicAddress })].flatMap((it) => it?.key.peerPort ?? []));
  }
}

async function pass(ms: number): Promise<void> {
  for (let passed = 0; passed < ms; passed += roundTripMs) {
    // The publisher takes a turn of the event loop for each message.
    for (let turn = 0; turn < 70; turn++) await nextTurn();
    vi.advanceTimersByTime(roundTripMs);
  }
}

/** Returns the simulated time until the tracker has all flows, and every request has ended. */
async function settle(instance: Instance): Promise<number> {
  let passedMs = 0;
  for (; (instance.pending > 0 || !instance.isTracked) && passedMs < 120_000; passedMs += roundTripMs) await pass(1);
  return passedMs;
}

async function close({ publisher }: Instance): Promise<void> {
  let isClosed = false;
  void publisher.close().then(() => {
    isClosed = true;
  });
  while (!isClosed) await pass(1);
}

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
  // The pauses before repetitions must pass in simulated time too, and be the same in each run.
  vi.spyOn(systemClock, "sleep").mockImplementation(() => new Promise((resolve) => setTimeout(resolve, roundTripMs)));
});
afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

const anyFate = fc.oneof({ weight: 4, arbitrary: fc.constant<Fate>("stored") }, fc.constantFrom(...fates));
const anyAct = fc.oneof(
  fc.record({ kind: fc.constantFrom("open", "close"), count: fc.constantFrom(1, 600, 4_100) }),
  fc.record({ kind: fc.constantFrom("barrier", "snapshot") }),
  fc.record({ kind: fc.constant("wait"), ms: fc.constantFrom(100, 300, 1_200) }),
);

test("positions stay true, and the table becomes right, if messages in flight are lost, refused or repeated (E1, E4, E7, E9)", {
  timeout: 240_000,
}, async () => {
  let overtaken = 0;
  const plans = fc.array(anyFate, { minLength: 4, maxLength: 30, size: "max" });
  const property = fc.property(plans, fc.array(anyAct, { minLength: 2, maxLength: 8 }), async (planned, acts) => {
    const bus = new FaultyBus(planned);
    const instance = new Instance(bus);
    instance.open(2_000);
    for (const act of [{ kind: "snapshot" } as const, ...acts]) {
      if (act.kind === "wait") await pass(act.ms);
      else if ("count" in act) instance[act.kind](act.count);
      else instance.mark(act.kind);
    }
    await settle(instance);
    const { broken, pending, isTracked } = instance;
    await close(instance);
    expect({ broken, pending, isTracked }).toEqual({ broken: [], pending: 0, isTracked: true });
    // No tracker asks for a snapshot here, so the publisher must notice each loss itself. It must not invent one.
    expect(instance.snapshotsNeeded > 0).toBe(bus.gaps > 0);
    if (bus.gaps > 0) overtaken++;
  });
  await fc.assert(property, { numRuns: 40 });
  expect(overtaken).toBeGreaterThan(0);
});

test("a snapshot of 20,000 flows takes few round trips", { timeout: 60_000 }, async () => {
  const bus = new FaultyBus([]);
  const instance = new Instance(bus);
  for (let port = 0; port < 20_000; port++) instance.flows.set(port, flowOf(port, "vm-a"));
  const stored = instance.publisher.snapshot(publicAddress, instance.flows.values());
  expect(await settle(instance)).toBeLessThanOrEqual(8 * roundTripMs);
  await close(instance);
  await stored;
  expect(instance.publisher.snapshotFlows).toBe(20_000);
  expect(bus.inFlightMax).toBeLessThanOrEqual(32);
});

test("the publisher reports a trouble while a connected bus stores nothing", async () => {
  const instance = new Instance(new FaultyBus(Array(8).fill("lost")));
  instance.open(1);
  await pass(4_000);
  expect(instance.publisher.trouble).toBeUndefined();
  await pass(2_000);
  expect(instance.publisher.trouble).toContain("NATS has not stored");
  await settle(instance);
  await pass(300);
  expect(instance.publisher.trouble).toBeUndefined();
  await close(instance);
});
