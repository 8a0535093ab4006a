/** The switch time of a remap with busy connections, and the longest delay of a segment on its way to the client. */
import { LabFixture } from "../system/lab-fixture.ts";
import { faultsOf, measureRemap } from "../system/measured-remap.ts";
import { type Spread, spread } from "./ratio.ts";

export const switchDefaults = { rounds: 5 } as const;

interface SwitchOptions {
  readonly rounds: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

const counts = { busy: 500, idle: 500 } as const;
const labels = { switchMs: "switch time", delayMs: "longest delay of a flow" } as const;

type Figure = keyof typeof labels;
export type SwitchResult = Readonly<Record<Figure, Spread>>;

/** Each round has a new lab, so it measures the first remap of each process. */
export async function benchSwitch({ rounds, say, signal }: SwitchOptions): Promise<SwitchResult> {
  const times: Record<Figure, number[]> = { switchMs: [], delayMs: [] };
  for (let round = 1; round <= rounds; round++) {
    signal.throwIfAborted();
    say(`round ${round} of ${rounds}`);
    await using fixture = await LabFixture.start("bench-switch");
    const measured = await measureRemap(fixture, fixture.client(), counts);
    const faults = faultsOf(measured);
    if (faults.length > 0) throw new Error(`the remap had faults: ${faults.join("; ")}`);
    times.switchMs.push(measured.remap.switchMs ?? Number.NaN);
    times.delayMs.push(Math.max(...measured.delays.map(({ longestDelayMs }) => longestDelayMs)));
  }
  return { switchMs: spread(times.switchMs), delayMs: spread(times.delayMs) };
}

export function switchTable(result: SwitchResult): string {
  const line = (figure: Figure): string => {
    const { median, min, max } = result[figure];
    return `${labels[figure].padEnd(26)}${median.toFixed(0)} ms (${min.toFixed(0)} to ${max.toFixed(0)})`;
  };
  const title = `${counts.busy} busy and ${counts.idle} idle connections: median (range)`;
  return [title, line("switchMs"), line("delayMs")].join("\n");
}
