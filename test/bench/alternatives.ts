/** The same planned move with baton and with its alternatives: what clients notice, and what each costs at rest. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { hosts } from "../comparison/layout.ts";
import { Pair, together } from "../comparison/pair.ts";
import { clientCounts, type Move, measureMove, targetOf } from "./alternatives/move.ts";
import { type SetUp, setUps } from "./alternatives/set-ups.ts";
import { formatIdle, type Idle, watchIdle } from "./cost/idle.ts";
import { type Cost, costOf, formatQuartiles } from "./cost/rounds.ts";
import { measureConnections } from "./cost/short-connections.ts";
import type { Installation } from "./floating/installation.ts";

export const alternativesDefaults = { moves: 3, rounds: 9, seconds: 30 } as const;

interface AlternativesOptions {
  readonly moves: number;
  /** Of short connections. */
  readonly rounds: number;
  /** How long the idle processes are watched. */
  readonly seconds: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Row {
  readonly name: string;
  readonly isBaseline: boolean;
  readonly moves: readonly Move[];
  /** Of client, server, kernels, and the added processes of all machines. */
  readonly connection: Cost;
  /** Of the added process on the active machine. */
  readonly idle: Idle | undefined;
}

export interface AlternativesResult {
  readonly bench: "alternatives";
  readonly rows: readonly Row[];
}

interface Site {
  readonly setUp: SetUp;
  readonly pair: Pair;
  readonly moves: Move[];
}

const turn = { count: 200, perSecond: 1_000 } as const;

async function start(setUp: SetUp, pair: Pair): Promise<void> {
  const { machines } = pair;
  for (const place of hosts.map((host) => pair.place(host))) {
    mkdirSync(place.file(""), { recursive: true });
    for (const [name, text] of Object.entries(setUp.files?.(place) ?? {})) writeFileSync(place.file(name), text);
  }
  await pair.start();
  // The bridges stand for switches, so they should add little to the time of a connection.
  await machines.sh("switch", "sysctl -qew net.bridge.bridge-nf-call-iptables=0");
  // The short connections leave their ports in TIME_WAIT, and the clients of a move bind theirs from 32,768 upwards.
  await machines.sh("far", "sysctl -qw net.ipv4.ip_local_port_range='42000 65535'");
  // An agent that has just started keeps the rules of a drain for some seconds.
  await machines.until("rules at rest", async () => !(await machines.sh("a", "nft list tables")).includes("guard"));
}

async function moveEach(sites: readonly Site[], options: AlternativesOptions): Promise<void> {
  for (let move = 1; move <= options.moves; move++)
    for (const { setUp, pair, moves } of sites) {
      moves.push(await measureMove(setUp, pair));
      options.say(`move ${move}, ${setUp.name}: ${moveCells(moves.slice(-1)).join(", ")}`);
    }
}

export async function benchAlternatives(
  installation: Installation,
  options: AlternativesOptions,
): Promise<AlternativesResult> {
  const { rounds, seconds, say, signal } = options;
  await using resources = new AsyncDisposableStack();
  const sites = setUps.map((setUp, index): Site => {
    const plan = { family: 4, traits: [], events: [], ...setUp.plan } as const;
    const program = setUp.hasBaton ? installation.baton : undefined;
    const pair = resources.use(new Pair(plan, program, join(installation.directory, `pair-${index}`), signal));
    return { setUp, pair, moves: [] };
  });
  say("starting a pair for each set-up");
  await together(sites.map(({ setUp, pair }) => start(setUp, pair)));
  // Meanwhile the processes of the other set-ups finish their start.
  await moveEach(
    sites.filter(({ setUp }) => setUp.pids === undefined),
    options,
  );
  const paths = await Promise.all(
    sites.map(async ({ setUp, pair }) => {
      const { namespace: client, address } = targetOf(setUp, pair);
      const server = pair.machines.namespace(setUp.server ?? pair.holder);
      return { name: setUp.name, client, server, address, pids: (await setUp.pids?.(pair)) ?? [] };
    }),
  );
  say("the idle processes");
  const idle = await Promise.all(
    paths.map(({ pids: [pid] }) => (pid === undefined ? undefined : watchIdle(pid, seconds, signal))),
  );
  say("short connections");
  const times = await measureConnections(paths, { ...turn, rounds, signal });
  await moveEach(
    sites.filter(({ setUp }) => setUp.pids !== undefined),
    options,
  );
  const rows = sites.map(({ setUp: { name, isBaseline = false }, moves }, index): Row => {
    const baseline = setUps.slice(0, index + 1).findLastIndex((setUp) => setUp.isBaseline);
    const connection = costOf(times[index]?.totalNs ?? [], times[baseline]?.totalNs ?? []);
    return { name, isBaseline, moves, connection, idle: idle[index] };
  });
  return { bench: "alternatives", rows };
}

/** The worst value of each figure. */
function moveCells(moves: readonly Move[]): string[] {
  const worst = (figure: keyof Move, unit: string, missing: string): string => {
    const values = moves.map((move) => move[figure]);
    return values.every((value) => value !== undefined) ? `${Math.max(...values)}${unit}` : missing;
  };
  return [worst("brokenTcp", "", ""), worst("brokenUdp", "", "unsupported"), worst("pauseMs", " ms", "hang")];
}

/** In Markdown, as docs/reference/performance.md has it. */
export function alternativesTable({ rows }: AlternativesResult): string {
  const head = [
    "",
    `broken of ${clientCounts.tcp} TCP`,
    `of ${clientCounts.udp} UDP`,
    "longest pause",
    "short connection",
    "idle process",
  ];
  return [
    head,
    head.map(() => "---"),
    ...rows.map(({ name, isBaseline, moves, connection: { baselineNs, ratio }, idle }) => [
      name,
      ...moveCells(moves),
      isBaseline ? `${(baselineNs / 1_000).toFixed(0)} µs` : formatQuartiles(ratio),
      idle === undefined ? "" : formatIdle(idle),
    ]),
  ]
    .map((cells) => `| ${cells.join(" | ")} |`.replaceAll("  ", " "))
    .join("\n");
}
