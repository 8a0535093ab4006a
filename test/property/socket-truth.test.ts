/** Random lives of connections on a model kernel whose tracking entries are disturbed. The events must match the lives. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { ConnectionClosed, ConnectionEnd, ConnectionOpened } from "../../src/core/api/connection-events.ts";
import { type AddressKind, ModelAgent } from "../support/model-agent.ts";
import { firstTranslatedPort, type Packet, type Segment, type Sender } from "../support/model-kernel.ts";
import { ip } from "../unit/host/dataplane/agent-states.ts";

const senders = fc.constantFrom<Sender>("client", "server");
const pauseMs = fc.constantFrom(0, 0, 3, 120, 700, 6_000, 41_000);
const life = fc.record({
  /** The server's queue is full for so long, and it answers with a SYN cookie. */
  acceptMs: fc.constantFrom(0, 0, 0, 4_000, 45_000),
  steps: fc.array(
    fc.tuple(fc.constantFrom("talk", "talk", "push", "flushed", "expired", "stray-reset", "stray-syn"), pauseMs),
    {
      maxLength: 4,
    },
  ),
  end: fc.constantFrom("closed", "closed", "reset", "timed-out"),
  by: senders,
  /** Between the two FINs, and whether the entry expires meanwhile. */
  halfClosed: fc.tuple(pauseMs, fc.boolean()),
  hasLatePacket: fc.boolean(),
  restMs: pauseMs,
});
type Life = typeof life extends fc.Arbitrary<infer Value> ? Value : never;

interface Truth {
  readonly beganMs: number;
  endedMs: number;
  readonly end: ConnectionEnd;
  readonly bytes: Record<Sender, number>;
  /** Nothing but its own packets has touched its entry. */
  isPlain: boolean;
}

const other = (sender: Sender): Sender => (sender === "client" ? "server" : "client");
const { signal } = new AbortController();

/** One client port, whose connections follow each other. */
class Client {
  readonly truths: Truth[] = [];
  readonly #agent: ModelAgent;
  readonly #port: number;

  constructor(agent: ModelAgent, port: number) {
    this.#agent = agent;
    this.#port = port;
  }

  async live({ acceptMs, steps, end, by, halfClosed, hasLatePacket, restMs }: Life): Promise<void> {
    const { kernel, clock } = this.#agent;
    const [port, isOld] = [this.#port, !kernel.isSubscribed];
    const before = this.truths.at(-1);
    const isPlain =
      !isOld && end !== "timed-out" && (before === undefined || before.isPlain) && before?.end !== "reset";
    const truth = { beganMs: clock.nowMs(), endedMs: 0, end, bytes: { client: 0, server: 0 }, isPlain };
    this.truths.push(truth);
    kernel.setSocket(port);
    this.#send("client", "syn");
    this.#send("server", "syn-ack");
    this.#send("client", "ack");
    if (!isOld && kernel.isSubscribed && isPlain) await this.#wait(acceptMs);
    kernel.setSocket(port, "ESTABLISHED");
    this.#talk();
    if (isOld) await this.#wait(8_000);
    for (const [step, ms] of steps) {
      this.#step(step, truth);
      await this.#wait(step === "talk" ? ms : Math.max(ms, 600));
    }
    if (end === "closed") await this.#close(by, halfClosed, truth);
    else kernel.setSocket(port);
    if (end === "reset") this.#send(by, "rst");
    truth.endedMs = clock.nowMs();
    // The entry outlives the agent's next reading, unless the port is used again.
    if (hasLatePacket && end === "closed" && by === "server") await this.#repeatFin();
    if (isOld) await this.#wait(11_000);
    if (isOld && kernel.hasEndedEntry(port)) kernel.drop(port, "expired");
    await this.#wait(truth.isPlain ? restMs : Math.max(restMs, 600));
  }

  #step(step: Life["steps"][number][0], truth: Truth): void {
    const { kernel } = this.#agent;
    truth.isPlain &&= step === "talk";
    if (step === "talk") this.#talk();
    else if (step === "flushed" || step === "expired") kernel.drop(this.#port, step);
    else if (step === "push") this.#send("server", "ack", 1_000);
    else if (step === "stray-reset") this.#send("client", "rst");
    else if (!kernel.hasEntry(this.#port)) this.#send("client", "syn");
  }

  async #close(first: Sender, [ms, expires]: Life["halfClosed"], truth: Truth): Promise<void> {
    const { kernel } = this.#agent;
    kernel.setSocket(this.#port, first === "server" ? "FIN_WAIT2" : "CLOSE_WAIT");
    this.#send(first, "fin");
    this.#send(other(first), "ack");
    await this.#wait(ms);
    if (expires && ms > 1_000) {
      truth.isPlain = false;
      kernel.drop(this.#port, "expired");
      await this.#wait(ms);
    }
    this.#send(other(first), "fin");
    this.#send(first, "ack");
    kernel.setSocket(this.#port, first === "server" ? "TIME_WAIT" : undefined);
  }

  async #repeatFin(): Promise<void> {
    const { kernel } = this.#agent;
    await this.#wait(3_000);
    kernel.drop(this.#port, "expired");
    kernel.packet(this.#port, "client", "fin", 40);
    kernel.packet(this.#port, "server", "ack", 40);
    await this.#wait(600);
  }

  #talk(): void {
    for (const sender of ["client", "server", "client"] as const) this.#send(sender, "ack", 1_000);
  }

  #send(from: Sender, segment: Segment, bytes = 40): void {
    (this.truths.at(-1) as Truth).bytes[from] += bytes;
    this.#agent.kernel.packet(this.#port, from, segment, bytes);
  }

  async #wait(ms: number): Promise<void> {
    if (ms > 0) await this.#agent.clock.sleep(ms, signal);
  }
}

function pairsOf({ events }: ModelAgent, port: number): [ConnectionOpened, ConnectionClosed | undefined][] {
  const closed = events.filter((event) => event.event === "closed");
  const opened = events.filter((event) => event.event === "opened").filter(({ peerPort }) => peerPort === port);
  expect(closed.filter(({ peerPort }) => peerPort === port).length).toBeLessThanOrEqual(opened.length);
  return opened.map((first) => [first, closed.find(({ connection }) => connection === first.connection)]);
}

function expectMatch([opened, closed]: ReturnType<typeof pairsOf>[number], truth: Truth): void {
  if (closed === undefined) throw new Error(`no end of ${opened.connection}`);
  const lateMs = Date.parse(closed.at) - truth.endedMs;
  if (opened.found === undefined) expect(Math.abs(Date.parse(opened.at) - truth.beganMs)).toBeLessThan(10);
  expect(lateMs).toBeGreaterThanOrEqual(0);
  expect(lateMs).toBeLessThan(closed.end === "closed" || closed.end === "reset" ? 2_000 : 30_000);
  if (closed.bytesIn !== undefined) expect({ client: closed.bytesIn, server: closed.bytesOut }).toEqual(truth.bytes);
  if (truth.isPlain) expect([opened.found, closed.end, closed.direction]).toEqual([undefined, truth.end, "in"]);
  if (truth.isPlain && truth.end === "closed") expect(closed.bytesIn).toBeDefined();
}

/** A translated connection whose entry is gone for a minute. */
async function withoutEntry(kind: AddressKind, cause: "flushed" | "expired", isOld = false) {
  const agent = new ModelAgent(kind);
  const { kernel, clock } = agent;
  const send = (...packets: Packet[]): void => {
    kernel.send(firstTranslatedPort, ...packets);
  };
  if (!isOld) agent.start();
  send("client syn", "server syn-ack", "client ack");
  if (isOld) agent.start();
  await clock.advance(10_000);
  kernel.drop(firstTranslatedPort, cause);
  const lostMs = clock.nowMs();
  await clock.advance(60_000);
  const told = () =>
    agent.events.flatMap((each) => (each.event === "gap" ? [] : [each.event === "closed" ? each.end : each.event]));
  return { agent, send, lostMs, told };
}

const numRuns = Number(process.env["TRUTH_RUNS"] ?? 40);

describe.each(["mapped", "floating"] as const)("the connections of a %s address", (kind) => {
  it("have one opened and one closed, right or no counts, and no gap, whatever happens to their entries (T1, T8, T9)", async () => {
    const scenario = fc.tuple(fc.array(fc.array(life, { minLength: 1, maxLength: 3 }), { maxLength: 6 }), fc.nat(3));
    const run = async ([ports, old]: [Life[][], number]): Promise<void> => {
      const agent = new ModelAgent(kind);
      let visits = 0;
      const clients = ports.map((_, index) => new Client(agent, 1_000 + index));
      const lives = ports.map(async (each, index) => {
        if (index >= old) await agent.clock.sleep(1_500 + index, signal);
        for (const one of each) await clients[index]?.live(one);
      });
      agent.start();
      await agent.clock.advance(1_200);
      agent.kernel.misses = () => ++visits % 7 === 0;
      let isOver = false;
      void Promise.all(lives).then(() => {
        isOver = true;
      });
      await agent.clock.until("the lives", () => isOver, 3_600_000);
      await agent.clock.advance(30_000);
      expect([agent.ports, agent.events.filter(({ event }) => event === "gap")]).toEqual([[], []]);
      for (const [index, { truths }] of clients.entries()) {
        const pairs = pairsOf(agent, 1_000 + index);
        expect(pairs).toHaveLength(truths.length);
        for (const [number, pair] of pairs.entries()) expectMatch(pair, truths[number] as Truth);
      }
    };
    await fc.assert(fc.property(scenario, run), { numRuns });
  }, 600_000);

  it.each([
    ["flushed", false],
    ["expired", false],
    ["flushed", true],
  ] as const)(
    "continue if they are translated and their entry is %s (older than the agent: %s) (T10)",
    async (cause, isOld) => {
      const { agent, send, told } = await withoutEntry(kind, cause, isOld);
      expect([told(), agent.ports]).toEqual([["opened"], [firstTranslatedPort]]);
      send("client ack", "server ack", "client ack");
      await agent.clock.advance(1_000);
      const eventsBefore = agent.events.length;
      await agent.clock.advance(180_000);
      send("client fin", "server ack", "server fin", "client ack");
      await agent.clock.advance(1_000);
      expect([told(), agent.kernel.changedEntries]).toEqual([["opened", "closed"], []]);
      expect(agent.events.slice(eventsBefore)).toEqual([expect.not.objectContaining({ bytesIn: expect.anything() })]);
    },
  );
});

it("a translated connection that never gets an entry again ends within gaps (T10)", async () => {
  const { agent, lostMs, told } = await withoutEntry("mapped", "flushed");
  await agent.clock.advance(135 * 60_000);
  expect([told(), agent.ports]).toEqual([["opened", "unknown"], []]);
  let coveredMs = lostMs;
  for (const gap of agent.events.filter((event) => event.event === "gap")) {
    expect([gap.translatedOnly, Date.parse(gap.from) <= coveredMs]).toEqual([true, true]);
    coveredMs = Date.parse(gap.to);
  }
  expect(coveredMs).toBe(Date.parse(agent.events.find(({ event }) => event === "closed")?.at ?? ""));
}, 120_000);

it("a translated connection without an entry holds up an empty drain for 10 s (T10)", async () => {
  const { agent, told } = await withoutEntry("mapped", "flushed");
  agent.observer.onEmpty(agent.address);
  await agent.clock.advance(9_000);
  expect(told()).toEqual(["opened"]);
  await agent.clock.advance(4_000);
  expect(told()).toEqual(["opened", "unknown"]);
});

it("a client that waits for a full queue is one connection, also after a flush (T8)", async () => {
  const agent = new ModelAgent("mapped");
  const { kernel, clock } = agent;
  agent.start();
  for (const [from, segment] of [
    ["client", "syn"],
    ["server", "syn-ack"],
    ["client", "ack"],
  ] as const)
    kernel.packet(7, from, segment, 40);
  await clock.advance(1_000);
  kernel.drop(7, "flushed");
  await clock.advance(6_000);
  kernel.packet(7, "client", "ack", 41);
  await clock.advance(40_000);
  kernel.setSocket(7, "ESTABLISHED");
  await clock.advance(30_000);
  expect([agent.ports, agent.events]).toMatchObject([[7], [{ event: "opened" }]]);
});

it("a client that waits for a full queue is one connection, also after a restart of the agent (T2)", async () => {
  const agent = new ModelAgent("mapped");
  const { kernel, clock, observer, log, address } = agent;
  const [withCookie, withRequest, ended] = [7, 8, 9];
  const beginning = { openedAtMs: clock.nowMs(), steadyMs: clock.monotonicMs(), direction: "in" } as const;
  for (const port of [withCookie, withRequest, ended]) kernel.send(port, "client syn", "server syn-ack", "client ack");
  kernel.setSocket(withRequest, "SYN_RECV");
  kernel.packet(ended, "server", "ack", 1_000);
  log.mode = "recovering";
  agent.start();
  await clock.advance(3_000);
  const resumes = (peerPort: number) =>
    observer.resume({ address, protocol: "tcp", port: 80, peer: ip("198.51.100.2"), peerPort }, beginning);
  expect([withCookie, withRequest, ended].map(resumes)).toEqual([true, true, false]);
  log.mode = "on";
  await clock.advance(10_000);
  for (const port of [withCookie, withRequest]) kernel.setSocket(port, "ESTABLISHED");
  await clock.advance(30_000);
  expect([agent.ports.sort(), agent.events]).toEqual([[withCookie, withRequest], []]);
});

it("a waiting client gets no second id if it is served while the agent recovers its last run (T2)", async () => {
  const agent = new ModelAgent("mapped");
  const { kernel, clock, log } = agent;
  kernel.isSubscribed = true;
  kernel.send(7, "client syn", "server syn-ack", "client ack", "client ack");
  kernel.takeEvents();
  log.mode = "recovering";
  agent.start();
  await clock.advance(1_000);
  kernel.packet(7, "server", "ack", 1_000);
  kernel.packet(7, "server", "rst", 40);
  await clock.advance(1_000);
  expect([agent.ports, agent.events]).toEqual([[], []]);
});

it.each<[string, Packet[], Packet[], Packet[], string]>([
  ["reset", ["client ack"], ["server rst"], [], "reset"],
  ["closed", ["client ack"], ["client fin", "server fin", "client ack"], [], "closed"],
  ["half-closed", ["client ack"], ["client fin"], ["server fin", "client ack"], "closed"],
  ["half-closed, and in no listing", [], ["client fin"], ["server fin", "client ack"], "closed"],
])(
  "a waiting client keeps its id if the restarted agent has not read yet that it is %s (T2)",
  async (_, request, unread, later, end) => {
    const agent = new ModelAgent("floating");
    const { kernel, clock, observer, log, address } = agent;
    const send = (packets: Packet[]) => {
      kernel.send(7, ...packets);
    };
    const beginning = { openedAtMs: clock.nowMs(), steadyMs: clock.monotonicMs(), direction: "in" } as const;
    kernel.isSubscribed = true;
    send(["client syn", "server syn-ack", "client ack", ...request]);
    kernel.takeEvents();
    log.mode = "recovering";
    agent.start();
    await clock.advance(3_000);
    send(["server ack", ...unread]);
    if (later.length > 0) kernel.setSocket(7, "CLOSE_WAIT");
    const key = { address, protocol: "tcp", port: 80, peer: ip("198.51.100.2"), peerPort: 7 } as const;
    expect(observer.resume(key, beginning)).toBe(true);
    log.mode = "on";
    await clock.advance(1_000);
    send(later);
    kernel.setSocket(7, undefined);
    await clock.advance(30_000);
    expect([agent.ports, agent.events]).toMatchObject([[], [{ event: "closed", end }]]);
  },
);

it.each<[string, Packet[], Packet[]]>([
  ["unfinished", ["client syn", "server syn-ack"], []],
  ["refused", ["client syn"], ["server rst"]],
])("a restarted agent takes no %s handshake for a connection of its last run (T2)", async (_, listed, unread) => {
  const agent = new ModelAgent("mapped");
  const { kernel, clock, observer, log, address } = agent;
  const beginning = { openedAtMs: clock.nowMs(), steadyMs: clock.monotonicMs(), direction: "in" } as const;
  kernel.send(7, ...listed);
  log.mode = "recovering";
  agent.start();
  await clock.advance(3_000);
  kernel.send(7, ...unread);
  const key = { address, protocol: "tcp", port: 80, peer: ip("198.51.100.2"), peerPort: 7 } as const;
  expect([agent.ports, observer.resume(key, beginning)]).toEqual([[7], false]);
});

it.each(["mapped", "floating"] as const)(
  "a client that began to wait in a gap has both events: %s (T1)",
  async (kind) => {
    const agent = new ModelAgent(kind);
    const { kernel, clock } = agent;
    kernel.isSubscribed = true;
    kernel.send(7, "client syn", "server syn-ack", "client ack", "client ack");
    kernel.takeEvents();
    agent.start();
    await clock.advance(8_000);
    kernel.packet(7, "server", "ack", 1_000);
    kernel.packet(7, "server", "rst", 40);
    await clock.advance(30_000);
    expect([agent.ports, agent.events]).toMatchObject([[], [{ event: "opened" }, { end: "reset" }]]);
  },
);

it.each<[string, Packet[]]>([
  ["closed", ["client fin", "server fin", "client ack"]],
  ["reset", ["server rst"]],
])(
  "a short connection has both events if the entry of a late packet hides its handshake: %s (T1)",
  async (end, last) => {
    const agent = new ModelAgent("mapped");
    agent.start();
    await agent.clock.advance(1_000);
    const late: Packet[] = ["client fin", "server ack"];
    agent.kernel.send(7, ...late, "client syn", "server syn-ack", "client ack", "client ack", ...last);
    await agent.clock.advance(30_000);
    expect([agent.ports, agent.events]).toMatchObject([[], [{ found: true, direction: "in" }, { end }]]);
    expect(agent.events[1]).not.toHaveProperty("bytesIn");
  },
);

it("a short connection has both events if the entry that hides its handshake is removed before its data (T1)", async () => {
  const agent = new ModelAgent("mapped");
  const send = (...packets: Packet[]): void => {
    agent.kernel.send(7, ...packets);
  };
  agent.start();
  await agent.clock.advance(1_000);
  send("client fin", "server ack", "client syn", "server syn-ack", "client ack");
  agent.kernel.drop(7, "flushed");
  send("client ack", "server ack", "client ack", "client fin", "server fin", "client ack");
  await agent.clock.advance(30_000);
  expect([agent.ports, agent.events]).toMatchObject([[], [{ found: true, direction: "in" }, { end: "closed" }]]);
});

it("a connection that is half-closed when the agent starts has both events (T1)", async () => {
  const agent = new ModelAgent("mapped");
  agent.kernel.setSocket(7, "CLOSE_WAIT");
  agent.kernel.setSocket(8, "LAST_ACK");
  agent.start();
  await agent.clock.advance(1_000);
  for (const port of [7, 8]) agent.kernel.setSocket(port);
  await agent.clock.advance(30_000);
  expect(agent.events).toMatchObject([
    { peerPort: 7, found: true },
    { peerPort: 7, end: "unknown" },
  ]);
});

describe("the comparison with the sockets", () => {
  async function quiet(connections: number, scanMsPerSocket: number): Promise<ModelAgent> {
    const agent = new ModelAgent("mapped");
    agent.kernel.scanMsPerSocket = scanMsPerSocket;
    for (let port = 1; port <= connections; port++) agent.kernel.setSocket(port, "ESTABLISHED");
    agent.start();
    await agent.clock.advance(10_000);
    return agent;
  }

  it("keeps to its share of a processor, and rechecks no quiet flow (T8)", async () => {
    const { clock, kernel } = await quiet(100, 1.5);
    const beforeMs = kernel.processorMs();
    await clock.advance(300_000);
    expect((kernel.processorMs() - beforeMs) / 300_000).toBeGreaterThan(0.008);
    expect((kernel.processorMs() - beforeMs) / 300_000).toBeLessThanOrEqual(0.0105);
    expect(kernel.lookups).toBe(0);
  });

  it("finds a silent end within 30 s although other programs' sockets make a scan slow (T8)", async () => {
    const agent = await quiet(100, 10);
    agent.kernel.setSocket(7);
    await agent.clock.advance(30_000);
    expect(agent.ports).toHaveLength(99);
  });

  it.each(["event", "listing", "scan"] as const)("ends a refused handshake by the next %s (T8)", async (by) => {
    const agent = await quiet(0, 0);
    agent.kernel.packet(7, "client", "syn", 40);
    await agent.clock.advance(300);
    expect(agent.ports).toEqual([7]);
    agent.kernel.packet(7, "server", "rst", 40);
    if (by !== "event") agent.kernel.takeEvents();
    if (by === "listing") void agent.observer.listAll();
    await agent.clock.advance(by === "scan" ? 29_000 : 300);
    expect([agent.ports, agent.events]).toEqual([[], []]);
  });

  it("rechecks a flow with a new entry before the next scan (T8)", async () => {
    const agent = await quiet(100, 10);
    agent.kernel.packet(7, "client", "ack", 40);
    agent.kernel.setSocket(7);
    await agent.clock.advance(300);
    expect(agent.ports).toHaveLength(99);
  });
});
