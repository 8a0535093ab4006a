/** `baton drain`, `baton resume` and a shutdown at a host of simulated-pair.ts. They only stand in for the kernel's counts and cuts. */
import { isHookDue } from "../../src/core/maintenance/drain-hook.ts";
import { mayBeSwitchedOff } from "../../src/core/maintenance/verdict.ts";
import { closingsOf } from "../../src/floating/drain/closings.ts";
import { usesOfHost } from "../../src/floating/drain/progress.ts";
import { thisHost } from "../../src/floating/handover/client-facts.ts";
import { resumeHost } from "../../src/floating/handover/resume-steps.ts";
import { type Caller, drainHost, type PairFacts } from "../../src/floating/handover/steps.ts";
import { DrainRequestFile } from "../../src/floating/planned/drain-request.ts";
import { floating, type PairHost, type SimulatedPair } from "./simulated-pair.ts";

export interface Ending {
  readonly outcome: "done" | "refused" | "failed" | "interrupted";
  /** All that the command has said, with its error. */
  readonly text: string;
  readonly tookMs: number;
}

export interface CommandOptions {
  /** The operator presses Ctrl-C after this time. */
  readonly interruptMs?: number | undefined;
  /** What ends the connections of a pool. Default: the hook. */
  readonly closer?: "hook" | "cut";
  readonly atShutdown?: boolean;
}

class CommandError extends Error {
  readonly outcome: "refused" | "failed";

  constructor(outcome: "refused" | "failed", message: string) {
    super(message);
    this.outcome = outcome;
  }
}

const pollMs = 250;
const commandMaxMs = 120_000;
const guard = (): Disposable => new DisposableStack();

async function run(
  { clock }: SimulatedPair,
  { interruptMs }: CommandOptions,
  steps: (caller: Caller, signal: AbortSignal) => Promise<unknown>,
): Promise<Ending> {
  const lines: string[] = [];
  const say = (line: string): void => void lines.push(line);
  const caller: Caller = { say, note: say, errorOf: (outcome, { found }) => new CommandError(outcome, found) };
  const signal = interruptMs === undefined ? new AbortController().signal : clock.timeout(interruptMs);
  const beganMs = clock.monotonicMs();
  let result: { readonly error: unknown } | "done" | undefined;
  steps(caller, signal).then(
    () => (result = "done"),
    (error: unknown) => (result = { error }),
  );
  const ended = await clock.until("the command", () => result, commandMaxMs);
  const endingOf = (outcome: Ending["outcome"], ...more: string[]): Ending => ({
    outcome,
    text: [...lines, ...more].join("\n"),
    tookMs: clock.monotonicMs() - beganMs,
  });
  if (ended === "done") return endingOf("done");
  if (ended.error instanceof CommandError) return endingOf(ended.error.outcome, ended.error.message);
  if (ended.error === signal.reason) return endingOf("interrupted");
  throw ended.error;
}

export function drain(pair: SimulatedPair, host: PairHost, options: CommandOptions = {}): Promise<Ending> {
  const { atShutdown = false } = options;
  return run(pair, options, async (caller, signal) => {
    using handover = pair.open(host, signal, { atShutdown, outlastsBoot: !atShutdown });
    const untilFree = async (watch: () => Promise<PairFacts>): Promise<void> => {
      const beganMs = pair.clock.monotonicMs();
      for (; ; await pair.clock.sleep(pollMs, signal)) {
        const { reasons, notices } = mayBeSwitchedOff({
          host: thisHost,
          ...look(pair, host, await watch(), options, beganMs),
        });
        if (reasons.length === 0) return notices.forEach(caller.note);
      }
    };
    await drainHost(handover, { ...caller, guard, outlastsCommand: !atShutdown, untilFree });
  });
}

/** Closes the pool's connections when that is due, and adds the facts about them. */
function look(
  pair: SimulatedPair,
  host: PairHost,
  facts: PairFacts,
  { closer = "hook", atShutdown }: CommandOptions,
  beganMs: number,
): PairFacts {
  const requests = new DrainRequestFile(host);
  const isDue = closer === "cut" || isHookDue(facts.clients ?? [], pair.clock.monotonicMs() - beganMs);
  if (pair.poolAt === host && isDue) {
    if (closer === "hook") requests.orderHook();
    pair.closePool(host, closer);
  }
  const busy = { address: floating, holdsHere: pair.holder === host, tcp: Number(pair.poolAt === host), udp: 0 };
  const uses = usesOfHost(thisHost, [{ ...busy, stillAddressed: false }]);
  const moves = host.closed === undefined || atShutdown ? [] : [{ address: floating, connections: 1, ...host.closed }];
  const soFar = { hasHook: requests.read()?.hookOrder !== undefined, idleMs: 0, nowMs: pair.clock.nowMs() };
  return { ...facts, uses, closings: closingsOf([{ address: floating, peers: [] }], moves, soFar) };
}

export function resume(pair: SimulatedPair, host: PairHost, options: CommandOptions = {}): Promise<Ending> {
  return run(pair, options, async (caller, signal) => {
    using handover = pair.open(host, signal);
    await resumeHost(handover, {
      ...{ ...caller, signal, guard, waitMs: 5_000 },
      untilPeersAnswer: async () => undefined,
      openUndo: () => pair.open(host, new AbortController().signal, { outlastsBoot: true }),
    });
  });
}

/** The host goes down whatever its drain achieves, and stays off until the caller switches it on. */
export async function shutDown(pair: SimulatedPair, host: PairHost): Promise<Ending> {
  const ending = await drain(pair, host, { atShutdown: true, closer: "cut" });
  pair.switchOff(host);
  return ending;
}
