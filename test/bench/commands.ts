/**
 * How long an operator waits for the compiled package: for `baton --help`, and from the start of `baton remap` until a new
 * connection reaches the target. Each round also starts bare Node.js twice: as the peer, and as an identical control.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { outsideEndpoints } from "../../services/lab/config-files.ts";
import type { RemapJson } from "../../services/lab/demo/baton.ts";
import { monotonicMs } from "../../services/lab/traffic/clock.ts";
import { LabFixture } from "../system/lab-fixture.ts";
import { costOf, formatQuartiles, type Quartiles, shuffled } from "./cost/rounds.ts";
import { Installation } from "./floating/installation.ts";
import { percentile } from "./ratio.ts";

export const commandsDefaults = { rounds: 21 } as const;

interface CommandsOptions {
  readonly rounds: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

const labels = {
  node: "bare Node.js",
  control: "the same again",
  help: "baton --help",
  accepted: "baton remap: accepted",
  reached: "  a new connection reaches the target",
  draining: "  --wait draining returns",
} as const;

type Figure = keyof typeof labels;
type Times = Partial<Record<Figure, number>>;

/** The median of the elapsed time, and its ratio to that of bare Node.js in the same round. */
export type CommandsResult = Readonly<Record<Figure, { readonly ms: number; readonly ratio: Quartiles }>>;

/** They fill the caches of compiled code, and let the services run their code once. */
const unmeasuredRounds = 2;
/** Limits the resolution. More frequent connections would take processor time from the command. */
const visitEveryMs = 10;

export async function benchCommands({ rounds, say, signal }: CommandsOptions): Promise<CommandsResult> {
  using installation = new Installation();
  installation.build();
  await using fixture = await LabFixture.start("bench-commands");
  const { plan, directory } = fixture.lab;
  const env = { ...installation.env, BATON_ENDPOINT: outsideEndpoints(plan, directory).join(",") };
  const run: Run = (program, ...args) => timed(program, args, env, signal);
  const remap = remapper(fixture, (...args) => run(installation.baton, ...args));
  const turns: readonly (() => Promise<Times>)[] = [
    async () => ({ node: (await run(process.execPath, "-e", "0")).tookMs }),
    async () => ({ control: (await run(process.execPath, "-e", "0")).tookMs }),
    async () => ({ help: (await run(installation.baton, "--help")).tookMs }),
    remap,
  ];
  const measured: Times[] = [];
  for (let round = -unmeasuredRounds; round < rounds; round++) {
    const times: Times = {};
    for (const turn of shuffled(turns, Math.random)) Object.assign(times, await turn());
    if (round < 0) continue;
    measured.push(times);
    say(
      Object.entries(times)
        .map(([name, ms]) => `${name} ${ms.toFixed(0)} ms`)
        .sort()
        .join(", "),
    );
  }
  const column = (figure: string): number[] => measured.map((times) => times[figure as Figure] ?? Number.NaN);
  const figures = Object.keys(labels).map((figure) => [
    figure,
    { ms: percentile(column(figure), 50), ratio: costOf(column(figure), column("node")).ratio },
  ]);
  return Object.fromEntries(figures) as CommandsResult;
}

interface Ran {
  readonly tookMs: number;
  readonly output: string;
}

type Run = (...command: readonly [string, ...string[]]) => Promise<Ran>;

async function timed(
  program: string,
  args: readonly string[],
  env: NodeJS.ProcessEnv,
  signal: AbortSignal,
): Promise<Ran> {
  const startMs = monotonicMs();
  const child = spawn(program, args, { env, signal, stdio: ["ignore", "pipe", "inherit"] });
  let output = "";
  child.stdout.on("data", (piece) => {
    output += String(piece);
  });
  const [code] = await once(child, "close");
  if (code !== 0) throw new Error(`${program} ${args.join(" ")} has exit code ${code}: ${output}`);
  return { tookMs: monotonicMs() - startMs, output };
}

/** Each call moves the address to the other instance, and returns when the remap has ended. */
function remapper(fixture: LabFixture, baton: Run): () => Promise<Times> {
  const client = fixture.client();
  const address = fixture.publicAddress;
  let target = "vm-a";
  return async () => {
    target = target === "vm-a" ? "vm-b" : "vm-a";
    await client.visit(address, visitEveryMs);
    const [startMs, startWallMs] = [monotonicMs(), Date.now()];
    const options = ["--to", target, "--linger", "100ms", "--wait", "draining", "--json"];
    const { tookMs, output } = await baton("remap", address, ...options);
    const arrivals = (await client.rest()).filter(({ server }) => server === target);
    if (arrivals.length === 0) throw new Error(`no connection has reached ${target}, but the remap drains`);
    const { id, phaseAt } = JSON.parse(output.trim().split("\n").at(-1) ?? "") as RemapJson;
    await baton("remaps", "watch", id);
    return {
      accepted: Date.parse(phaseAt["preparing"] ?? "") - startWallMs,
      reached: Math.min(...arrivals.map((visit) => visit.atMs + visit.tookMs)) - startMs,
      draining: tookMs,
    };
  };
}

export function commandsTable(result: CommandsResult): string {
  const row = (label: string, ms: string, ratio: string): string => `${label.padEnd(40)}${ms.padStart(6)}  ${ratio}`;
  const rows = Object.entries(labels).map(([figure, label]) => {
    const { ms, ratio } = result[figure as Figure];
    return row(label, ms.toFixed(0), formatQuartiles(ratio));
  });
  return [row("elapsed time", "ms", "/ bare Node.js (quartiles)"), ...rows, ""].join("\n");
}
