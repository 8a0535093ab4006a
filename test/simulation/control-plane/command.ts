/** `npm run simulate -- control-plane`: runs one seed, or a range of seeds. */
import { parseArgs } from "node:util";
import { faults } from "./faults.ts";
import { controlPlane, type RunResult, runSeed } from "./run.ts";

export const controlPlaneUsage = [
  "npm run simulate -- control-plane [--seed N] [--seeds COUNT] [--keep-going] [--transcript] [--json]",
  ...Object.entries(faults).map(([name, { about }]) => `  ${name.padEnd(18)} ${about}`),
  "npm run simulate -- incidents, bad-cables, paths or storage, with the same options",
].join("\n");

const options = {
  seed: { type: "string", default: "1" },
  seeds: { type: "string", default: "1" },
  "keep-going": { type: "boolean", default: false },
  transcript: { type: "boolean", default: false },
  json: { type: "boolean", default: false },
} as const;

/** Returns undefined if the arguments are invalid. */
function readArguments(args: readonly string[]) {
  try {
    const { values } = parseArgs({ args: [...args], options });
    const [first, count] = [Number(values.seed), Number(values.seeds)];
    const isValid = [first, count, first + count].every(Number.isSafeInteger) && first >= 0 && count >= 1;
    return isValid ? { ...values, first, count } : undefined;
  } catch {
    return undefined;
  }
}

/** The violation, the transcript, and the command that repeats the run. */
export function reportOf({ seed, violation, transcript }: RunResult, scenario = controlPlane): string {
  if (violation === undefined) return transcript.join("\n");
  const again = `npm run simulate -- ${scenario.name} --seed ${seed} --transcript`;
  return [`seed ${seed} violates ${violation.rule}: ${violation.what}`, ...transcript, `all of it: ${again}`].join(
    "\n",
  );
}

/** Returns undefined if the arguments are invalid; otherwise, whether every invariant held. */
export async function simulateControlPlane(
  args: readonly string[],
  scenario = controlPlane,
): Promise<boolean | undefined> {
  const wanted = readArguments(args);
  if (wanted === undefined) return undefined;
  const sums = new Map<string, number>();
  let [seeds, failed, simulatedMs] = [0, 0, 0];
  for (; seeds < wanted.count && (failed === 0 || wanted["keep-going"]); seeds++) {
    const result = await runSeed(wanted.first + seeds, wanted.transcript, scenario);
    const text = wanted.json ? JSON.stringify(result) : reportOf(result, scenario);
    if (text !== "") process.stdout.write(`${text}\n`);
    if (result.violation !== undefined) failed++;
    simulatedMs += result.simulatedMs;
    const remaps = Object.entries(result.remaps).map(([trait, count]) => [`remaps ${trait}`, count] as const);
    for (const [name, count] of [...Object.entries(result.events), ...remaps])
      sums.set(name, (sums.get(name) ?? 0) + count);
  }
  const rows = [...sums].sort().map(([name, sum]) => `${name.padEnd(24)}${String(sum).padStart(9)}\n`);
  const total = `seeds: ${seeds}, failed: ${failed}, simulated time: ${Math.round(simulatedMs / 1_000)} s`;
  if (!wanted.json) process.stdout.write(`${rows.join("")}${total}\n`);
  return failed === 0;
}
