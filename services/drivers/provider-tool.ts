/** What the drivers that come with baton share: they run the provider's command-line tool, which has the credentials. */
import type { z } from "zod";
import type { DriverAnswer, DriverRequest, DriverVerb } from "../../src/core/remap/edges/driver-contract.ts";
import { failureText, type ProgramRun, runProgram } from "../../src/runtime/program.ts";

export interface Surroundings {
  readonly env: NodeJS.ProcessEnv;
  readonly signal: AbortSignal;
}

export type ShippedProgram = {
  readonly [Verb in DriverVerb]: (request: DriverRequest<Verb>, around: Surroundings) => Promise<DriverAnswer<Verb>>;
};

export type Decline = { readonly refused: string } | { readonly retryAfterMs: number };

/** Ends a verb early. Nothing has changed at the provider. */
export class Declined extends Error {
  readonly answer: Decline;

  constructor(answer: Decline) {
    super(JSON.stringify(answer));
    this.answer = answer;
  }
}

export function refusal(why: string): Declined {
  return new Declined({ refused: why.slice(0, 1_000) });
}

export interface Tool {
  readonly program: string;
  readonly variables?: Readonly<Record<string, string>>;
  /** What the tool's error message says about a change; undefined if the change may have happened. */
  judge(stderr: string): "refused" | "later" | undefined;
}

/** The coordinator ends a driver much earlier. */
const timeoutMs = 600_000;
const retryAfterMs = 5_000;

/** Any failure is a refusal, because reading changes nothing. */
export async function read<T>(
  tool: Tool,
  args: readonly string[],
  form: z.ZodType<T>,
  around: Surroundings,
): Promise<T> {
  const run = await start(tool, args, around);
  if (run.end !== 0) throw declined(tool, run) ?? refusal(`${tool.program} ${failureText(run)}`);
  try {
    return form.parse(JSON.parse(run.stdout));
  } catch {
    throw refusal(`${tool.program} ${args.slice(0, 2).join(" ")} has printed something unexpected: check its version`);
  }
}

/** Throws another error than {@link Declined} if the change may have happened. */
export async function change(tool: Tool, args: readonly string[], around: Surroundings): Promise<{ accepted: true }> {
  const run = await start(tool, args, around);
  if (run.end !== 0) throw declined(tool, run) ?? new Error(`${tool.program} ${failureText(run)}`);
  return { accepted: true };
}

function start(
  { program, variables = {} }: Tool,
  args: readonly string[],
  { signal }: Surroundings,
): Promise<ProgramRun> {
  return runProgram([program, ...args], { variables, timeoutMs, signal, ownGroup: false });
}

function declined(tool: Tool, run: ProgramRun): Declined | undefined {
  const verdict = tool.judge(run.stderr);
  if (verdict === "later") return new Declined({ retryAfterMs });
  return verdict && refusal(`${tool.program} ${failureText(run)}`);
}
