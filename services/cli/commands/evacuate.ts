/** `baton evacuate`: moves every address and shard of an instance. */

import { type Command, Option } from "commander";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { previewMoves } from "../../../src/cluster/rpc/client/maintenance/preview.ts";
import { parallelDefault, parallelMax } from "../../../src/core/api/evacuation.ts";
import type { RemapGoal } from "../../../src/core/api/goal.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, type Host, integerArgument } from "../command.ts";
import { CommandDeadline } from "../command-deadline.ts";
import { withEvacuations } from "../evacuation/calls.ts";
import { awaitShards, hostedShards, shardsText } from "../evacuation/shards.ts";
import { watchEvacuation } from "../evacuation/watch.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { type OptionGroups, withOptionGroups } from "../option-groups.ts";
import { addPolicyOptions, choice, type PolicyOptions, policyGroups, policyOf } from "../policy-options.ts";
import { planJson, planLines } from "../render/evacuation.ts";
import { yesOption } from "../shared-options.ts";
import type { CommonOptions, Shell } from "../shell.ts";

interface EvacuateOptions extends CommonOptions, PolicyOptions {
  readonly to?: readonly string[];
  readonly parallel?: number;
  readonly dryRun?: true;
  readonly undo?: true;
  readonly wait?: RemapGoal;
  readonly yes?: true;
}

const optionGroups: OptionGroups = {
  "Common options": ["--to", "--dry-run", "--wait", "--deadline", "--on-deadline", "--undo", "--parallel", "--yes"],
  ...policyGroups,
};

export function registerEvacuate(program: Command, host: Host): void {
  const command = addCommand(program, {
    usage: "evacuate",
    summary: catalogue.evacuate.summary,
    details:
      "`baton drain` is the usual way to take a host out of service.\n\n" +
      "baton chooses a target for each address by these rules:\n\n" +
      "- It prefers instances that listen at the address's ports, and among those the one with the fewest addresses.\n" +
      "- Addresses that you have put into a group go to the same target.\n" +
      "- If the instance has exactly one IPv4 and one IPv6 address, baton prefers a target that can take both.\n" +
      "- It never chooses an instance that you have drained, or excluded with `baton instances cordon`.\n" +
      "- An instance whose addresses have all been moved away is the last choice, unless you name it with --to.\n\n" +
      "On a terminal, baton first shows the plan and asks. " +
      "Without a terminal, it starts at once. " +
      "If remaps from the instance are already under way, the command waits for those too.\n\n" +
      "The evacuation continues after Ctrl-C, because the coordinators carry it out. " +
      "To stop it, run `baton evacuations stop`.",
    exitCodes:
      "0 every address reached the phase of --wait (with --wait completed: the instance is free), 1 an address did not reach it, the instance is still in use, or you did not confirm, 3 impossible (with --dry-run: a remap would be refused), 130 stopped by Ctrl-C (the evacuation continues)",
    examples: [
      { command: "baton evacuate vm-a", what: "spread the addresses over all other instances" },
      { command: "baton evacuate vm-a --to vm-b vm-c --dry-run", what: "show which one gets which address" },
      {
        command: "baton evacuate vm-a --parallel 50 --wait completed",
        what: "wait until vm-a has no connections left",
      },
      { command: "baton evacuate vm-a --undo", what: "bring its addresses back" },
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
    .addOption(
      new Option("--undo", "bring back the addresses that evacuations have moved from the instance").conflicts("to"),
    )
    .option("--dry-run", "only show the plan")
    .addOption(choice("--wait <phase>", "phase to wait for (default: draining)", ["draining", "completed"]))
    .addOption(yesOption());
  withOptionGroups(command, optionGroups).action(
    action(host, async (instance: string, options: EvacuateOptions) => {
      using deadline = new CommandDeadline(host.shell, options);
      return await withEvacuations(deadline.shell, options, (coordinators) =>
        run(host.shell, coordinators, instance, options, deadline),
      );
    }),
  );
}

async function run(
  shell: Shell,
  coordinators: BatonClient,
  source: string,
  options: EvacuateOptions,
  deadline: CommandDeadline,
): Promise<ExitCode> {
  const { terminal, signal } = shell;
  const request = { source, to: options.to ?? [], policy: policyOf(options), ...(options.undo && { undo: true }) };
  const plan = await coordinators.planEvacuation(request);
  const { moves } = plan;
  const shards = await hostedShards(coordinators, source);
  const hasWork = moves.length > 0 || shards !== undefined;
  const isAsked = !options.json && terminal.interactive && !options.yes;
  if (options.dryRun || isAsked || (!options.json && moves.length === 0)) {
    const findings = await previewMoves(coordinators, { moves, policy: request.policy }, deadline.shell);
    if (options.json) terminal.json(planJson(plan, findings));
    else terminal.lines(planLines(plan, findings, shards && shardsText(shards, plan.undo === true)));
    if (options.dryRun) return findings.refusals.length > 0 ? exitCodes.refused : exitCodes.done;
    if (isAsked && hasWork && !(await terminal.confirm("Move them?", signal))) {
      terminal.note("Nothing was started.");
      return exitCodes.failed;
    }
  }
  const watch = { source, goal: deadline.goal ?? "draining", json: options.json === true, undo: plan.undo === true };
  const order = {
    ...request,
    parallel: Math.max(1, options.parallel ?? parallelDefault),
    confirmed: isAsked ? moves : [],
    idempotencyKey: shell.idempotencyKey,
  };
  const followed = hasWork ? { id: (await coordinators.evacuate(order)).id } : { underWay: plan.underWay };
  deadline.start();
  const code = await watchEvacuation(shell, coordinators, { ...watch, ...followed });
  if (code !== exitCodes.done || watch.goal !== "completed" || watch.undo) return code;
  if (shards !== undefined) await awaitShards(shell, options, source, shards);
  const { expectNoneOverlooked } = await import("../drain/own-agent.ts");
  await expectNoneOverlooked(coordinators, { host: source, directory: shell.env["BATON_DIRECTORY"] }, "after");
  // Programs may read the last line of standard output.
  if (!options.json) terminal.note(`${source} is free.`);
  return code;
}
