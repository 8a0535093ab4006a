/**
 * Measures the cost of flow events: short connections to one instance of a lab, and the load of its agent.
 *
 * client1 → gw1 → vm-a, real TCP connections of real kernels: opened, accepted, closed. Separate processes with
 * blocking sockets open them, because an event loop would add its own cost. The connections are counted by the clients,
 * by the agent and by a subscriber of the stream; the three counts must agree.
 */

import { readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { runCommand } from "../../services/lab/command.ts";
import type { OpenLab } from "../../services/lab/directory.ts";
import { hostOf } from "../../services/lab/lab.ts";
import { defaultFlushLimits } from "../../src/core/flow/flush-window.ts";
import { waitFor } from "../../src/runtime/retry.ts";
import { natsServer, type Opened, open, processOf, run, startBusyLab } from "./busy-lab.ts";

export interface EventsOptions {
  /** Target rate, connections per second. */
  readonly rate: number;
  readonly seconds: number;
  /** The cluster's budget of messages per second. */
  readonly messagesPerSecond: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface EventsResult {
  readonly bench: "events";
  readonly seconds: number;
  readonly connections: number;
  readonly connectionsPerSecond: number;
  readonly failedConnections: number;
  /** 1: one whole core. */
  readonly agentCpuShare: number;
  readonly messagesPerSecond: number;
  readonly messagesPerSecondBudget: number;
  readonly bytesPerSecond: number;
  readonly windowMs: number;
  readonly eventLoopDelayMaxMs: number;
  readonly openedByAgent: number;
  /** Rows plus coalesced counts. */
  readonly openedBySubscriber: number;
  readonly coalesced: number;
  readonly overflows: number;
  readonly lost: number;
}

const publicAddress = "203.0.113.10";
const labName = "baton-events";
const settleTimeoutMs = 20_000;
const ticksPerSecond = 100;
const warmUpSeconds = 2;

export async function benchEvents(options: EventsOptions): Promise<EventsResult> {
  const { signal, seconds } = options;
  await using cleanUp = new AsyncDisposableStack();
  process.env["BATON_EVENTS_MESSAGES_PER_SECOND"] = String(options.messagesPerSecond);
  const lab = await startBusyLab({ name: labName }, options, cleanUp);
  const agent = processOf(lab, "agent-vm-a");
  await open(lab, publicAddress, options.rate, warmUpSeconds);
  await quiet(lab, signal);

  const subscriber = cleanUp.use(run(lab, "tracker1", "flow-subscriber", natsServer));
  await subscriber.line();
  const before = await metrics(lab);
  const cpuBefore = cpuSeconds(agent);
  const results = await open(lab, publicAddress, options.rate, seconds);
  const cpu = cpuSeconds(agent) - cpuBefore;
  const windowMs = of(await metrics(lab), "flow_window_seconds") * 1_000;
  await quiet(lab, signal);
  const after = await metrics(lab);
  const seen = (await subscriber.end()) as { messages: number; bytes: number; opened: number; coalesced: number };

  const elapsed = Math.max(...results.map(({ ms }) => ms)) / 1_000;
  const sum = (read: (one: Opened) => number) => results.reduce((total, one) => total + read(one), 0);
  const connections = sum(({ opened }) => opened);
  const openedByAgent = of(after, "flows_opened") - of(before, "flows_opened");
  const openedBySubscriber = seen.opened + seen.coalesced;
  return {
    bench: "events",
    seconds: elapsed,
    connections,
    connectionsPerSecond: connections / elapsed,
    failedConnections: sum(({ failed }) => failed),
    agentCpuShare: cpu / elapsed,
    messagesPerSecond: seen.messages / elapsed,
    messagesPerSecondBudget: options.messagesPerSecond,
    bytesPerSecond: seen.bytes / elapsed,
    windowMs,
    eventLoopDelayMaxMs: of(after, "event_loop_delay_max_seconds") * 1_000,
    openedByAgent,
    openedBySubscriber,
    coalesced: seen.coalesced,
    overflows: of(after, "flow_overflows") - of(before, "flow_overflows"),
    lost: Math.max(connections - openedByAgent, connections - openedBySubscriber, 0),
  };
}

export const eventsDefaults = { rate: 5_000, seconds: 10, messagesPerSecond: defaultFlushLimits.messagesPerSecond };

/** Formats the result as a table. */
export function eventsTable(result: EventsResult): string {
  const share = `${(result.agentCpuShare * 100).toFixed(1)} % of a core`;
  const rows: readonly (readonly [what: string, value: string])[] = [
    [
      "short connections",
      `${result.connections} in ${result.seconds.toFixed(1)} s, ${result.failedConnections} failed`,
    ],
    ["connections a second", result.connectionsPerSecond.toFixed(0)],
    ["the agent's processor time", share],
    ["longest block of its event loop", `${result.eventLoopDelayMaxMs.toFixed(1)} ms`],
    ["messages a second", `${result.messagesPerSecond.toFixed(1)} of ${result.messagesPerSecondBudget} allowed`],
    ["bytes a second", result.bytesPerSecond.toFixed(0)],
    ["changes are collected for", `${result.windowMs.toFixed(0)} ms`],
    ["connections that the agent saw", String(result.openedByAgent)],
    ["connections that a subscriber saw", `${result.openedBySubscriber}, ${result.coalesced} of them only as a count`],
    ["overflows of the kernel's buffer", String(result.overflows)],
    ["connections missing in the events", String(result.lost)],
  ];
  return rows.map(([what, value]) => `${what.padEnd(36)}${value}`).join("\n");
}

/** Waits until all connections have ended and the agent has published all of its changes. */
async function quiet(lab: OpenLab, signal: AbortSignal): Promise<void> {
  const ended = async () => {
    const now = await metrics(lab);
    return of(now, "flows") === 0 && of(now, "flow_changes_waiting") === 0;
  };
  await waitFor(ended, { signal, timeoutMs: settleTimeoutMs, what: "the connections to end", intervalMs: 200 });
  await delay(1_500);
}

/** User and system time of all threads, from /proc/<pid>/stat. */
function cpuSeconds(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
  return (Number(fields[11]) + Number(fields[12])) / ticksPerSecond;
}

async function metrics(lab: OpenLab): Promise<ReadonlyMap<string, number>> {
  const read = "fetch('http://127.0.0.1:9464/metrics').then(r => r.text()).then(t => process.stdout.write(t))";
  const text = await runCommand("ip", ["netns", "exec", hostOf(lab, "vm-a").namespace, process.execPath, "-e", read]);
  return new Map(
    [...text.matchAll(/^baton_agent_(\w+) (\S+)$/gm)].map(([, name, value]) => [name ?? "", Number(value)]),
  );
}

function of(values: ReadonlyMap<string, number>, name: string): number {
  const value = values.get(name);
  if (value === undefined) throw new Error(`the agent has no metric ${name}`);
  return value;
}
