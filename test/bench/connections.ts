/**
 * Measures connection events. Two equal labs take turns: one has the events, and the control does not. In both, ulogd2 and
 * `conntrack -E` log the same connections as the agent, so their figures show the noise between the labs.
 */
import { mkdtempDisposable } from "node:fs/promises";
import { loadavg, tmpdir } from "node:os";
import { join } from "node:path";
import { runCommand } from "../../services/lab/command.ts";
import { hostOf } from "../../services/lab/lab.ts";
import { waitFor } from "../../src/runtime/retry.ts";
import { natsServer, open, processOf, run, startBusyLab } from "./busy-lab.ts";
import { startConntrack, startUlogd } from "./connections/loggers.ts";
import { byProgram, type ConnectionsResult, type Round } from "./connections/report.ts";
import type { Received } from "./connections/subscriber.script.ts";
import { processorNsOf } from "./cost/process-time.ts";

export interface ConnectionsOptions {
  readonly rounds: number;
  /** Connections per second in the rounds. */
  readonly rate: number;
  /** At the highest rate. */
  readonly seconds: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

type Measure = (rate: number, seconds: number) => Promise<Round>;

export const connectionsDefaults = { rounds: 5, rate: 3_000, seconds: 10 };
const address = "10.77.0.100";
const roundSeconds = 5;
/** A program that has written nothing for so long has finished. */
const stillMs = 600;
/** Likewise for a subscriber that lacks events. */
const lostAfterMs = 10_000;

export async function benchConnections(options: ConnectionsOptions): Promise<ConnectionsResult> {
  const [loadBefore = 0] = loadavg();
  await using cleanUp = new AsyncDisposableStack();
  const labs = { events: await start(true, options, cleanUp), control: await start(false, options, cleanUp) };
  const rounds: Record<keyof typeof labs, Round[]> = { events: [], control: [] };
  const order: (keyof typeof labs)[] = ["events", "control"];
  for (let round = 1; round <= options.rounds; round++) {
    options.say(`round ${round} of ${options.rounds}`);
    for (const name of order.reverse()) rounds[name].push(await labs[name](options.rate, roundSeconds));
  }
  options.say("the highest rate");
  return { bench: "connections", loadBefore, ...rounds, peak: await labs.events(Infinity, options.seconds) };
}

async function start(hasEvents: boolean, options: ConnectionsOptions, cleanUp: AsyncDisposableStack): Promise<Measure> {
  const { signal } = options;
  const name = hasEvents ? "baton-con-on" : "baton-con-off";
  process.env["BATON_CONNECTION_EVENTS"] = String(hasEvents);
  const lab = await startBusyLab({ name, edge: "lan" }, options, cleanUp);
  const { namespace } = hostOf(lab, "vm-a");
  const { path } = cleanUp.use(await mkdtempDisposable(join(tmpdir(), "baton-bench-")));
  const ulogd2 = cleanUp.use(startUlogd(namespace, path, address));
  const conntrack = cleanUp.use(startConntrack(namespace, path, address));
  const subscriber = cleanUp.use(run(lab, "tracker1", "connections/subscriber", natsServer));
  await subscriber.line();
  const received = async (order = ""): Promise<Received> => (await subscriber.ask(order)) as Received;
  if ((await received()).hasStream !== hasEvents) throw new Error(`${name} has ignored the setting connectionEvents`);
  const services = {
    agent: processOf(lab, "agent-vm-a"),
    tracker: processOf(lab, "tracker1"),
    NATS: processOf(lab, "nats1"),
  };

  const measure: Measure = async (rate, seconds) => {
    const pids = { ...services, ulogd2: ulogd2.pid, conntrack: conntrack.pid };
    const beforeNs = byProgram((program) => processorNsOf(pids[program]));
    const clients = await open(lab, address, rate, seconds);
    const connections = clients.reduce((sum, { opened }) => sum + opened, 0);
    const wanted = 2 * connections;
    await untilStill(async () => (await received()).events, hasEvents ? wanted : 0, signal);
    // ulogd2 reports an end only when the entry goes, two minutes after the connection.
    await runCommand("ip", ["netns", "exec", namespace, "conntrack", "-F"]);
    await untilStill(async () => ulogd2.bytes() + conntrack.bytes(), 0, signal);
    const costNs = byProgram((program) => (processorNsOf(pids[program]) - beforeNs[program]) / connections);
    const { events, gaps, delayMs } = await received("reset");
    const logged = { baton: events, ulogd2: await ulogd2.takeEvents(), conntrack: await conntrack.takeEvents() };
    const perSecond = (connections * 1_000) / Math.max(...clients.map(({ ms }) => ms));
    return { connections, perSecond, costNs, logged, gaps, delayMs };
  };
  // Node.js compiles the busy code meanwhile.
  await measure(options.rate, roundSeconds);
  return measure;
}

/** Waits until the count has stopped growing. */
export async function untilStill(read: () => Promise<number>, wanted: number, signal: AbortSignal): Promise<void> {
  let last = { count: -1, sinceMs: 0 };
  const isStill = async (): Promise<boolean> => {
    const count = await read();
    if (count !== last.count) last = { count, sinceMs: performance.now() };
    return performance.now() - last.sinceMs >= (count < wanted ? lostAfterMs : stillMs);
  };
  await waitFor(isStill, { signal, timeoutMs: 300_000, intervalMs: 200, what: "the last event" });
}
