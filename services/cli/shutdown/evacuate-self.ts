/** Lets the coordinators move this instance's addresses away. It acts with the agent's certificate. */

import { agentConfigSchema } from "../../../src/agent/config.ts";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { useIdentity } from "../../../src/cluster/authority/own-identity.ts";
import { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import type { CallOptions } from "../../../src/cluster/rpc/client/leader-calls.ts";
import { maySettle, settleMs } from "../../../src/cluster/rpc/client/maintenance/host-drain.ts";
import { type HostContext, HostSteps } from "../../../src/cluster/rpc/client/maintenance/host-steps.ts";
import { knownEndpoints } from "../../../src/cluster/rpc/known-endpoints.ts";
import { type Evacuation, isOpen } from "../../../src/core/api/evacuation.ts";
import { DrainNews } from "../../../src/core/maintenance/drain-news.ts";
import { loadConfig } from "../../../src/runtime/config.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { agentFile, type FloatingOptions } from "../floating/host-config.ts";
import type { Shell } from "../shell.ts";
import { warningPrinter } from "../watch.ts";

const pollMs = 500;
/** A coordinator waits up to three seconds for a control host that is off. */
const verdictMs = 4_000;
/** A cluster that does not answer delays the shutdown by this much. */
const firstAnswerMs = 10_000;

export async function evacuateSelf(shell: Shell, withinMs: number, options: FloatingOptions): Promise<void> {
  const { terminal, clock, idempotencyKey } = shell;
  const loaded = loadConfig(agentConfigSchema, agentFile(options), {});
  if (!loaded.ok) throw new CommandFailed(exitCodes.wrongUsage, loaded.errors.join("\n"));
  const { name, coordinators: named, identity: identityFile } = loaded.value;
  const identity = identityFile === undefined ? undefined : Identity.read(identityFile);
  useIdentity(identity);
  const learnt = identity === undefined ? [] : knownEndpoints(identity).all("coordinators");
  const signal = clock.timeout(withinMs, shell.signal);
  using coordinators = new BatonClient([...learnt, ...named], { signal, requestedBy: name });
  const ask = ownEvacuation(coordinators, { source: name, withinMs, idempotencyKey }, { clock, signal });
  const shown = new Set<string>();
  const warn = warningPrinter(shell);
  const news = new DrainNews(name, { atShutdown: true });
  const steps = new HostSteps({ calls: coordinators, clock, signal }, { instance: name }, {});
  let evacuation: Evacuation | undefined;
  try {
    do {
      if (evacuation !== undefined) await clock.sleep(pollMs, signal);
      evacuation = await ask(evacuation ? {} : { timeoutMs: firstAnswerMs });
      for (const { address, target, state, error } of evacuation.moves) {
        const line = `${address} to ${target}: ${state}${error ? ` (${error.message})` : ""}`;
        if (!shown.has(line)) terminal.lines([[line]]);
        shown.add(line);
      }
      warn(evacuation.warnings);
      const own = await steps.instance({ signal: clock.timeout(pollMs, signal) }).catch(() => undefined);
      terminal.lines(news.linesOf(own?.drainStatus).map((line) => [line]));
    } while (isOpen(evacuation));
  } catch (error) {
    if (!(error instanceof Error && error.name === "TimeoutError")) throw error;
  }
  if (evacuation === undefined) throw new CommandFailed(exitCodes.unreachable, "no leading coordinator has answered");
  expectEvacuated(evacuation);
  warn(
    await objectionsTo(name, { calls: coordinators, clock, signal: clock.timeout(verdictMs, signal), isInPair: true }),
  );
  const back = `${name} is evacuated. To bring its addresses back: baton resume ${name}`;
  terminal.lines([[evacuation.moves.length === 0 ? `${name} has no address to evacuate.` : back]]);
}

/** Returns the call that starts the evacuation, and then reports it. Like any drain, it waits briefly for a remap that is switching. */
export function ownEvacuation(
  coordinators: Pick<BatonClient, "evacuateSelf">,
  request: Parameters<BatonClient["evacuateSelf"]>[0],
  { clock, signal }: Pick<HostContext, "clock" | "signal">,
): (options: CallOptions) => Promise<Evacuation> {
  const startMs = clock.monotonicMs();
  return async (options) => {
    for (; ; await clock.sleep(pollMs, signal)) {
      const spentMs = Math.ceil(clock.monotonicMs() - startMs);
      try {
        return await coordinators.evacuateSelf(
          { ...request, withinMs: Math.max(0, request.withinMs - spentMs) },
          options,
        );
      } catch (error) {
        if (!(error instanceof CallFailed && maySettle(error) && spentMs < settleMs)) throw error;
      }
    }
  };
}

/** Nothing prevents a shutdown, so the reasons against it are only for the journal. */
async function objectionsTo(instance: string, context: HostContext): Promise<string[]> {
  const judged = await new HostSteps(context, { instance }, {}).judge(context).catch(() => undefined);
  return judged?.verdict.reasons.map(({ text }) => text) ?? [];
}

/** Floating addresses drain at the same time, and that drain has its own result. */
export function expectEvacuated({
  id,
  phase,
  inUse,
  inUseCause,
}: Pick<Evacuation, "id" | "phase" | "inUse" | "inUseCause">): void {
  if (phase !== "completed")
    throw new CommandFailed(exitCodes.failed, `evacuation ${id} is not completed, but ${phase}`);
  if (inUse !== undefined && inUseCause !== "floating-in-use") throw new CommandFailed(exitCodes.failed, inUse);
}
