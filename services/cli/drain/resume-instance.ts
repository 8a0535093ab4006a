/** The resume of a cluster's instance. */
import type { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import type { ErrorCode } from "../../../src/core/api/error.ts";
import type { DrainRequest } from "../../../src/core/api/evacuation.ts";
import { connectionsLine, ProgressView } from "../evacuation/view.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { moveSentences, planJson } from "../render/evacuation.ts";
import { awaitPlan, type Instance, isCordoned, say, untilSwitched } from "./instance.ts";

/** The other refusals may end while the host starts. */
const lasting: readonly ErrorCode[] = ["ACCESS_DENIED", "UNKNOWN_INSTANCE", "INVALID_ARGUMENT", "UNSUPPORTED"];
/** The leader remembers only 100 evacuations, and each attempt is one. */
const attemptsMax = 5;

/** Waits for the instance's servers, shows the plan, and returns the function that carries it out. */
export async function planResume(instance: Instance, endMs: number): Promise<() => Promise<void>> {
  const { shell, options, name } = instance;
  const { terminal, idempotencyKey } = shell;
  const request = { source: name, resume: true, ignorePorts: options.ignorePorts ?? [] };
  let shown = "";
  const waitsFor = ({ code, message }: CallFailed): boolean => {
    if (lasting.includes(code)) return false;
    if (message !== shown) terminal.note(`Waiting, because ${message}`);
    shown = message;
    return true;
  };
  const plan = await awaitPlan(instance, request, { endMs, waitsFor });
  const resumed = plan.moves.length > 0 || (await isCordoned(instance));
  if (options.json && options.dryRun)
    terminal.json({ dryRun: true, ...planJson(plan, { warnings: [], refusals: [] }) });
  else if (resumed || options.dryRun) say(instance, moveSentences(plan));
  return async () => {
    // A remap can find that a server has stopped since the plan, or that a check still fails.
    for (
      let attempt = 1;
      !(await moveBack(instance, { ...request, idempotencyKey: `${idempotencyKey}.${attempt}` }));
      attempt++
    ) {
      if (attempt >= attemptsMax || shell.clock.monotonicMs() >= endMs)
        throw new CommandFailed(
          exitCodes.failed,
          `an address has not come back to ${name}`,
          "remove the cause, and repeat the command",
        );
      await awaitPlan(instance, request, { endMs, waitsFor });
    }
    if (options.json) terminal.json({ resumed });
    else terminal.lines([[resumed ? `${name} is in service again.` : `${name} is not drained.`]]);
  };
}

/** Returns whether new connections of all addresses arrive at the instance. */
async function moveBack(instance: Instance, request: DrainRequest): Promise<boolean> {
  const { shell, options, coordinators, name } = instance;
  const { id } = await coordinators.drain(request);
  const view = new ProgressView(shell, { source: name, json: options.json, lineOf: connectionsLine });
  await untilSwitched(instance, id, view);
  return view.failed === 0;
}
