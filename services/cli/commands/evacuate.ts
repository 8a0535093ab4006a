/** `baton evacuate`: moves every address of an instance. */
import type { Command } from "commander";
import type { RemapGoal } from "../../../src/api/goal.ts";
import { remapToJson } from "../../../src/api/remap-json.ts";
import type { BatonClient } from "../../../src/rpc/client/baton-client.ts";
import { action, addCommand, type Host, integerArgument } from "../command.ts";
import { type Evacuation, type Move, planEvacuation } from "../evacuation/plan.ts";
import { evacuate, type Progress } from "../evacuation/run.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { addPolicyOptions, choice, type PolicyOptions, policyOf } from "../policy-options.ts";
import { planJson, planLines, progressLines } from "../render/evacuation.ts";
import { Screen } from "../screen.ts";
import { type CommonOptions, type Shell, withCoordinators } from "../shell.ts";

interface EvacuateOptions extends CommonOptions, PolicyOptions {
  readonly to?: readonly string[];
  readonly parallel?: number;
  readonly dryRun?: true;
  readonly wait?: RemapGoal;
  readonly yes?: true;
}

const parallelDefault = 10;
const parallelMax = 200;
const redrawMs = 200;

export function registerEvacuate(program: Command, host: Host): void {
  const command = addCommand(program, {
    usage: "evacuate",
    summary: "move every address of an instance to other instances",
    details:
      "Each address goes to the target that has the fewest addresses. Without --to, instances that remaps have emptied come last. " +
      "On a terminal, baton first shows the plan and asks. " +
      "Ctrl-C starts no further remaps; those that have started continue. Run the command again to continue: " +
      "it also waits for remaps from the instance that are under way.",
    exitCodes:
      "0 every address reached the phase of --wait, 1 an address did not or not confirmed, 3 impossible, 130 stopped by Ctrl-C",
    examples: [
      { command: "baton evacuate vm-a", what: "spread the addresses over all other instances" },
      { command: "baton evacuate vm-a --to vm-b vm-c --dry-run", what: "show which one gets which address" },
      {
        command: "baton evacuate vm-a --parallel 50 --wait completed",
        what: "wait until vm-a has no connections left",
      },
    ],
  })
    .argument("<instance>", "instance to evacuate")
    .option("--to <instance...>", "possible targets (default: all other connected instances that do not drain)")
    .option(
      "--parallel <number>",
      `maximum number of addresses that are being switched at a time (default: ${parallelDefault})`,
      integerArgument(parallelMax),
    );
  addPolicyOptions(command)
    .option("--dry-run", "only show the plan")
    .addOption(choice("--wait <phase>", "phase to wait for (default: draining)", ["draining", "completed"]))
    .option("--yes", "do not ask for confirmation")
    .action(
      action(host, (instance: string, options: EvacuateOptions) =>
        withCoordinators(host.shell, options, (coordinators) => run(host.shell, coordinators, instance, options)),
      ),
    );
}

async function run(
  shell: Shell,
  coordinators: BatonClient,
  source: string,
  options: EvacuateOptions,
): Promise<ExitCode> {
  const { terminal, signal } = shell;
  // Remaps are read first. In the other order, one that ends in between would show in neither list.
  const open = await coordinators.listRemaps({ openOnly: true, limit: Number.POSITIVE_INFINITY });
  // The addresses of one instance would lack those that it relays, or of which it has only ports.
  const [instances, addresses] = await Promise.all([coordinators.listInstances(), coordinators.listAddresses()]);
  const recent = options.to === undefined ? await coordinators.listRemaps() : [];
  const plan = planEvacuation(source, instances, addresses, options.to, open, recent);
  if (plan.kind === "impossible") throw new CommandFailed(exitCodes.refused, plan.message, plan.next);
  const { moves } = plan;
  if (options.dryRun || (!options.json && (moves.length === 0 || (terminal.interactive && !options.yes)))) {
    if (options.json) terminal.json(planJson(source, plan));
    else terminal.lines(planLines(source, plan));
    if (options.dryRun || moves.length + plan.underWay.length === 0) return exitCodes.done;
    if (moves.length > 0 && !(await terminal.confirm("Move them?", signal))) {
      terminal.note("Nothing was started.");
      return exitCodes.failed;
    }
  }
  return await carryOut(shell, coordinators, source, plan, options);
}

async function carryOut(
  shell: Shell,
  coordinators: BatonClient,
  source: string,
  { moves, underWay }: Evacuation,
  options: EvacuateOptions,
): Promise<ExitCode> {
  const { signal, idempotencyKey } = shell;
  const all = new Map<Move, Progress>(moves.map((move) => [move, { kind: "waiting", move }]));
  try {
    using sink = sinkOf(shell, source, all, options.json === true);
    await evacuate(coordinators, {
      moves,
      underWay,
      policy: policyOf(options),
      parallel: Math.max(1, options.parallel ?? parallelDefault),
      goal: options.wait ?? "draining",
      idempotencyKey,
      signal,
      onProgress(progress) {
        const before = all.get(progress.move);
        all.set(progress.move, progress);
        sink.show(progress, before);
      },
    });
  } catch (error) {
    if (!signal.aborted) throw error;
    const begun = [...all.values()].filter(({ kind }) => kind === "moving").length;
    shell.terminal.note(`Stopped. ${begun} of ${all.size} remaps have started and continue: baton remaps --open`);
    return exitCodes.interrupted;
  }
  const failed = [...all.values()].filter((one) => one.kind !== "moving" || one.remap.phase === "aborted");
  return failed.length === 0 ? exitCodes.done : exitCodes.failed;
}

interface Sink extends Disposable {
  show(progress: Progress, before: Progress | undefined): void;
}

/** One live view on a terminal; otherwise a line or a JSON object for each change of a phase. */
function sinkOf({ terminal }: Shell, source: string, all: ReadonlyMap<Move, Progress>, json: boolean): Sink {
  if (terminal.live && !json) {
    const screen = new Screen(terminal);
    const draw = (): void => screen.draw(progressLines(source, [...all.values()]));
    const timer = setInterval(draw, redrawMs);
    return {
      show: () => undefined,
      [Symbol.dispose]() {
        clearInterval(timer);
        draw();
        screen[Symbol.dispose]();
      },
    };
  }
  return {
    show(progress, before) {
      const { address, target } = progress.move;
      if (progress.kind === "refused") {
        if (json) terminal.json({ address, target, refused: progress.message });
        else terminal.lines([[`${address} → ${target}: refused, ${progress.message}`]]);
      }
      if (progress.kind !== "moving") return;
      const { remap } = progress;
      if (before?.kind === "moving" && before.remap.phase === remap.phase) return;
      const why = remap.phase === "aborted" && remap.error ? `, ${remap.error.code}: ${remap.error.message}` : "";
      if (json) terminal.json(remapToJson(remap));
      else terminal.lines([[`${address} → ${target}: ${remap.phase}${why}`]]);
    },
    [Symbol.dispose]: () => undefined,
  };
}
