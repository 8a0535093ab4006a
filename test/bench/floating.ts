/** What the agent for floating addresses and its rules cost, beside the same hosts without baton. */
import { sleep } from "../../src/runtime/retry.ts";
import { Actor } from "../system/kernel/actor.ts";
import { type LoadName, loads } from "./cost/loads.ts";
import { formatMemory, type Memory, memoryOf } from "./cost/memory.ts";
import { Meter } from "./cost/meter.ts";
import { type Cost, formatQuartiles } from "./cost/rounds.ts";
import type { Installation } from "./floating/installation.ts";
import type { ResetCalls } from "./floating/resets.script.ts";
import { floatingAddress, Segment } from "./floating/segment.ts";
import { type Spread, spread } from "./ratio.ts";

export { type Memory, memoryOf };

export const floatingDefaults = { rounds: 301, deaths: 3 } as const;

interface FloatingOptions {
  readonly rounds: number;
  readonly deaths: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Row {
  readonly load: LoadName;
  readonly baton: Cost;
  /** A second segment without baton. */
  readonly control: Cost;
}

export interface Packets {
  readonly atRest: readonly Row[];
  /** With `--keep planned`, and no drain. */
  readonly planned: readonly Row[];
  readonly handedOn: readonly Row[];
  /** The first host's agent after all loads, when it counts the flows that it has left. */
  readonly draining: Memory;
}

export interface FloatingResult extends Packets {
  readonly bench: "floating";
  readonly resetMs: Spread;
}

const handedLoads: readonly LoadName[] = ["udpIn", "tcpEcho", "tcpIn"];
/** Connections of a host that dies. They open one after the other, so that their timers differ. */
const dying = { connections: 20, apartMs: 50 } as const;

export async function benchFloating(installation: Installation, options: FloatingOptions): Promise<FloatingResult> {
  const costs = await measurePackets(installation, options);
  const resetsMs: number[] = [];
  for (let death = 0; death < options.deaths; death++) resetsMs.push(...(await measureResets(installation, options)));
  return { bench: "floating", ...costs, resetMs: spread(resetsMs) };
}

export async function measurePackets(
  installation: Installation,
  { rounds, say, signal }: FloatingOptions,
): Promise<Packets> {
  await using plain = new Segment("plain");
  await using control = new Segment("control");
  await using baton = new Segment("baton");
  await using planned = new Segment("planned");
  await planned.startAgents(installation, "--keep", "planned");
  await baton.startAgents(installation);
  await planned.untilPeerIs("idle", "first", installation, signal);
  await baton.untilPeerIs("idle", "first", installation, signal);
  // An agent that has just started keeps the rules of a drain for some seconds.
  while (baton.namespaces.first.exec("nft", "list", "tables").includes("guard")) await sleep(200, signal);
  await using meter = await Meter.start(plain.path, [control.path, baton.path, planned.path]);
  const measure = async (names: readonly LoadName[], where: string): Promise<(Row & { planned: Cost })[]> => {
    const rows = [];
    for (const load of names) {
      signal.throwIfAborted();
      say(`${where}: ${loads[load].title}`);
      const costOf = await meter.measure(load, rounds);
      rows.push({
        load,
        baton: costOf(baton.path.name),
        planned: costOf(planned.path.name),
        control: costOf(control.path.name),
      });
    }
    return rows;
  };
  const atRest = await measure(Object.keys(loads) as LoadName[], "at the holder");

  baton.moveToSecond();
  for (const segment of [plain, control, planned]) segment.routeThroughSecond();
  await baton.untilPeerIs("busy", "second", installation, signal);
  const handedOn = await measure(handedLoads, "handed on");
  return {
    atRest,
    planned: atRest.map((row) => ({ ...row, baton: row.planned })),
    handedOn,
    draining: memoryOf(baton.agentPid("first")),
  };
}

/** The time from the death of a host that drains until each of its clients has a reset. */
async function measureResets(installation: Installation, { say, signal }: FloatingOptions): Promise<number[]> {
  say("a peer dies");
  await using segment = new Segment("death");
  await segment.startAgents(installation);
  await segment.untilPeerIs("idle", "first", installation, signal);
  const script = "../../bench/floating/resets.script.ts";
  await using server = await Actor.start<ResetCalls>(segment.namespaces.first, script);
  await using client = await Actor.start<ResetCalls>(segment.namespaces.client, script);
  await server.call("serve");
  for (let opened = 0; opened < dying.connections; opened++) {
    await client.call("open", floatingAddress);
    await sleep(dying.apartMs, signal);
  }
  segment.moveToSecond();
  await segment.untilPeerIs("busy", "second", installation, signal);
  // The death may come at any time between two of the agent's reports.
  await sleep(2_000 + Math.random() * 1_000, signal);
  const diedAtMs = Date.now();
  segment.disconnect("first");
  return (await client.call("resets")).map((atMs) => atMs - diedAtMs);
}

export function packetsTable({ atRest, planned, handedOn, draining }: Packets): string {
  const line = (title: string, ...cells: readonly string[]): string =>
    title.padEnd(40) + cells.map((cell) => cell.padStart(22)).join("");
  const costs = (title: string, rows: readonly Row[]): string[] => [
    line(title, "without baton", "baton adds", "ratio (quartiles)", "control"),
    ...rows.map(({ load, baton, control }) =>
      line(
        `  ${loads[load].title}`,
        ...[baton.baselineNs, baton.extraNs].map((timeNs) => `${(timeNs / 1_000).toFixed(2)} µs`),
        ...[baton.ratio, control.ratio].map(formatQuartiles),
      ),
    ),
    "",
  ];
  return [
    ...costs("at the holder", atRest),
    ...costs("at the holder, with --keep planned", planned),
    ...costs("handed on, beside plain routing", handedOn),
    `The draining agent takes ${formatMemory(draining.residentBytes)}.`,
  ].join("\n");
}

export function floatingTable({ resetMs, ...packets }: FloatingResult): string {
  const inSeconds = (timeMs: number): string => `${(timeMs / 1_000).toFixed(1)} s`;
  return [
    packetsTable(packets),
    `Clients of a dead peer get resets after ${inSeconds(resetMs.min)} to ${inSeconds(resetMs.max)}, median ${inSeconds(resetMs.median)}.`,
  ].join("\n");
}
