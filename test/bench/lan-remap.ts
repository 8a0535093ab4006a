/** The time of a remap between healthy hosts on a LAN, beside that of another checkout. */
import { join, resolve } from "node:path";
import { repositoryRoot } from "../check/files.ts";
import type { LabFixture } from "../system/lab-fixture.ts";
import { percentile } from "./ratio.ts";

export const lanRemapDefaults = { rounds: 30 } as const;

interface LanRemapOptions {
  readonly rounds: number;
  /** The folder of another checkout. Default: this one again, as a control. */
  readonly peer: string | undefined;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

/** Each figure is the time between the starts of two phases. The drain takes as long as the clients want. */
const spans = {
  "until the flip": ["preparing", "switching"],
  "until the drain": ["preparing", "draining"],
  finalizing: ["finalizing", "completed"],
} as const;

type Span = keyof typeof spans;
type Times = Readonly<Record<Span, number>>;
/** The median with its quartiles, in milliseconds. */
type Quartiles = readonly [low: number, median: number, high: number];
export type LanRemapResult = Readonly<Record<string, Readonly<Record<"subject" | "peer" | "difference", Quartiles>>>>;

/** The first remaps of a process also load and compile code. */
const warmUpRounds = 2;
const visitEveryMs = 20;

export async function benchLanRemap({ rounds, peer, say, signal }: LanRemapOptions): Promise<LanRemapResult> {
  await using subject = await startLab(repositoryRoot, "bench-lan-a");
  await using other = await startLab(resolve(peer ?? repositoryRoot), "bench-lan-b");
  const pairs: Record<"subject" | "peer", Times>[] = [];
  for (let round = -warmUpRounds; round < rounds; round++) {
    signal.throwIfAborted();
    if (round >= 0) say(`round ${round + 1} of ${rounds}`);
    const target = round % 2 === 0 ? "vm-b" : "vm-a";
    const early = Math.random() < 0.5 ? await timeRemap(other, target) : undefined;
    const pair = { subject: await timeRemap(subject, target), peer: early ?? (await timeRemap(other, target)) };
    if (round >= 0) pairs.push(pair);
  }
  const quartiles = (of: (pair: (typeof pairs)[number]) => number): Quartiles => {
    const values = pairs.map(of);
    return [percentile(values, 25), percentile(values, 50), percentile(values, 75)];
  };
  const figuresOf = (span: Span) => ({
    subject: quartiles((pair) => pair.subject[span]),
    peer: quartiles((pair) => pair.peer[span]),
    difference: quartiles((pair) => pair.subject[span] - pair.peer[span]),
  });
  return Object.fromEntries((Object.keys(spans) as Span[]).map((span) => [span, figuresOf(span)]));
}

/** A checkout's own fixture starts that checkout's services. */
async function startLab(checkout: string, theme: string): Promise<LabFixture> {
  const module: { LabFixture: typeof LabFixture } = await import(join(checkout, "test/system/lab-fixture.ts"));
  const fixture = await module.LabFixture.start(theme, { edge: "lan", hosts: "real" });
  await fixture.client().visit(fixture.publicAddress, visitEveryMs);
  return fixture;
}

async function timeRemap(fixture: LabFixture, target: string): Promise<Times> {
  const { phaseAt } = await fixture.remap(target, "completed");
  const atMs = (phase: string): number => Date.parse(phaseAt[phase] ?? "");
  return Object.fromEntries(Object.entries(spans).map(([span, [from, to]]) => [span, atMs(to) - atMs(from)])) as Times;
}

export function lanRemapTable(result: LanRemapResult): string {
  const cell = ([low, median, high]: Quartiles): string => `${median} (${low} to ${high})`.padEnd(22);
  const rows = Object.entries(result).map(
    ([span, { subject, peer, difference }]) => span.padEnd(18) + [subject, peer, difference].map(cell).join(""),
  );
  const head = ["this checkout", "peer", "difference in a round"].map((name) => name.padEnd(22)).join("");
  return ["ms: median (quartiles)", "".padEnd(18) + head, ...rows].join("\n");
}
