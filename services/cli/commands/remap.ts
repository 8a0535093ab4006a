/** `baton remap`: moves public addresses to another instance. */
import type { Command } from "commander";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import { isUnknownCall } from "../../../src/cluster/rpc/client/leader-calls.ts";
import type { BatonError } from "../../../src/core/api/error.ts";
import type { RemapGoal } from "../../../src/core/api/goal.ts";
import { previewWithOptionNames } from "../../../src/core/api/option-names.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { remapToJson } from "../../../src/core/api/remap-json.ts";
import type { RemapRequest } from "../../../src/core/api/requests.ts";
import { keyInGroup } from "../../../src/core/api/requests.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addressArgument, type Host } from "../command.ts";
import { CommandDeadline } from "../command-deadline.ts";
import type { Example } from "../examples.ts";
import { type ExitCode, exitCodeOf, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { type OptionGroups, withOptionGroups } from "../option-groups.ts";
import {
  addPolicyOptions,
  choice,
  type PolicyOptions,
  policyGroups,
  policyOf,
  portOption,
  steerOption,
} from "../policy-options.ts";
import { movedText, previewDetails, previewJson } from "../render/remap.ts";
import { yesOption } from "../shared-options.ts";
import { type CommonOptions, type Shell, withCoordinators } from "../shell.ts";

interface RemapOptions extends CommonOptions, PolicyOptions {
  readonly to: string;
  readonly dryRun?: true;
  readonly wait?: RemapGoal;
  readonly yes?: true;
}

/** Longest time for which a remap that has started waits for its warnings. */
const warningsMs = 2_000;

const examples: readonly Example[] = [
  { command: "baton remap 203.0.113.10 --to vm-b", what: "start the remap" },
  { command: "baton remap 203.0.113.10 2001:db8:f::10 --to vm-b", what: "move both addresses of a service" },
  { command: "baton remap 203.0.113.10 --to vm-b --dry-run", what: "show what would happen" },
  {
    command: "baton remap 203.0.113.10 --to vm-b --wait completed",
    what: "wait until the source has no connections left",
  },
  {
    command: "baton remap 203.0.113.10 --to vm-b --deadline 30m --on-deadline cut",
    what: "drain for at most 30 minutes",
  },
  {
    command: "baton remap 203.0.113.10 --to vm-b --return direct",
    what: "the source sends replies by its own routes",
  },
  { command: "baton remap 203.0.113.10 --to vm-b --check http:8080/healthz", what: "move it only to a healthy server" },
  { command: "baton remap 203.0.113.10 --to vm-b --share 10%", what: "begin with a tenth of the new connections" },
  { command: "baton remap 203.0.113.10 --to vm-b --port tcp/443", what: "move one service of the address" },
  { command: "baton remap 203.0.113.10 --to vm-b --steer source", what: "leave the gateways as they are" },
  { command: "baton remap 203.0.113.10 --to vm-b --yes --json --wait draining", what: "use it in a script" },
];

const optionGroups: OptionGroups = {
  "Common options": ["--to", "--dry-run", "--wait", "--deadline", "--on-deadline", "--yes"],
  ...policyGroups,
  "Behind gateways": ["--port", "--steer"],
};

export function registerRemap(program: Command, host: Host): void {
  const command = addCommand(program, {
    usage: "remap",
    summary: catalogue.remap.summary,
    details:
      "The target instance receives all new connections. " +
      "Connections that are open stay at the source instance until they end, and the target forwards their packets.\n\n" +
      "On a terminal, baton first shows what will happen and asks. " +
      "Without a terminal, it starts at once and needs no --yes, even if you give --no-follow, which breaks the open connections.",
    exitCodes:
      "0 the remap has started (with --wait: it has reached that phase; with --wait completed: the old connections have ended), 1 the remap failed or was " +
      "aborted, the address is back at the old host, or you did not confirm, 3 refused (with --dry-run: would be refused), 130 " +
      "stopped by Ctrl-C (a remap that has started continues)",
    examples,
  })
    .argument(
      "<address...>",
      "public addresses. Each gets its own remap, and none starts if one is refused",
      (text, earlier: readonly IpAddress[] = []) => [...earlier, addressArgument(text)],
    )
    .requiredOption("--to <instance>", "target instance");
  addPolicyOptions(command)
    .addOption(portOption())
    .addOption(steerOption())
    .option("--dry-run", "only show what would happen")
    .addOption(
      choice("--wait <phase>", "wait until the remap reaches this phase, and show its progress", [
        "draining",
        "completed",
      ]),
    )
    .addOption(yesOption());
  withOptionGroups(command, optionGroups).action(
    action(host, async (addresses: readonly IpAddress[], options: RemapOptions) => {
      using deadline = new CommandDeadline(host.shell, options);
      return await withCoordinators(deadline.shell, options, (coordinators) => {
        const requests = [...new Set(addresses)].map((address) => ({
          address,
          target: options.to,
          policy: policyOf(options),
        }));
        return options.dryRun
          ? preview(host.shell, coordinators, requests, options)
          : start(host.shell, coordinators, requests, options, deadline);
      });
    }),
  );
}

async function preview(
  { terminal }: Shell,
  coordinators: BatonClient,
  requests: readonly RemapRequest[],
  options: CommonOptions,
): Promise<ExitCode> {
  const previews = await Promise.all(requests.map((request) => coordinators.previewRemap(request)));
  for (const [index, found] of previews.map(previewWithOptionNames).entries())
    if (options.json) terminal.json(previewJson(found));
    else terminal.lines([...(index === 0 ? [] : [[]]), ...previewDetails(found)]);
  return previews.some(({ refusals }) => refusals.length > 0) ? exitCodes.refused : exitCodes.done;
}

async function start(
  shell: Shell,
  coordinators: BatonClient,
  requests: readonly RemapRequest[],
  options: RemapOptions,
  deadline: CommandDeadline,
): Promise<ExitCode> {
  const { terminal, signal } = shell;
  const asks = terminal.interactive && !options.yes && !options.json;
  if (asks) {
    const code = await preview(shell, coordinators, requests, options);
    if (code !== exitCodes.done) return code;
    if (!(await terminal.confirm(requests.length === 1 ? "Start this remap?" : "Start these remaps?", signal))) {
      terminal.note("The remap was not started.");
      return exitCodes.failed;
    }
  }
  // Nobody else would show the warnings. The start does not wait for them.
  const warnings = asks || options.json || deadline.goal ? [] : warningsOf(coordinators, requests);
  // A command that does not wait starts sooner without this code.
  const watch = deadline.goal && { goal: deadline.goal, ...(await import("../watch.ts")) };
  const remaps = await withCompanions(coordinators, await createAll(shell, coordinators, requests));
  deadline.start();
  if (watch !== undefined)
    return await watch.watchRemaps(shell, coordinators, remaps, { goal: watch.goal, json: options.json === true });
  for (const remap of remaps)
    if (options.json) terminal.json(remapToJson(remap));
    else
      terminal.lines([
        [`Remap ${remap.id} has started: ${movedText(remap)} from ${remap.source} to ${remap.target}.`],
        [`Watch its progress: baton remaps watch ${remap.id}`],
      ]);
  for (const warning of await warnings) terminal.note(`Warning: ${warning}.`);
  return exitCodes.done;
}

async function warningsOf(coordinators: BatonClient, requests: readonly RemapRequest[]): Promise<readonly string[]> {
  const previews = requests.map((request) => coordinators.previewRemap(request, { timeoutMs: warningsMs }));
  return (await Promise.allSettled(previews)).flatMap(
    (one) => (one.status === "fulfilled" && one.value.warnings) || [],
  );
}

/** Adds the remaps that the coordinator has started for the other addresses of their groups. */
async function withCompanions(coordinators: BatonClient, remaps: readonly Remap[]): Promise<readonly Remap[]> {
  const others = new Set(remaps.flatMap(({ companions = [] }) => companions));
  for (const { id } of remaps) others.delete(id);
  return [...remaps, ...(await Promise.all([...others].map((id) => coordinators.getRemap(id))))];
}

/** Starts none of several remaps if one is refused, so that the addresses stay together. */
async function createAll(shell: Shell, coordinators: BatonClient, requests: readonly RemapRequest[]): Promise<Remap[]> {
  if (requests.length === 1) return await createEach(shell, coordinators, requests);
  try {
    return await coordinators.createRemaps({ remaps: requests, idempotencyKey: shell.idempotencyKey });
  } catch (error) {
    if (isUnknownCall(error)) {
      await expectAllPossible(coordinators, requests);
      return await createEach(shell, coordinators, requests);
    }
    const address = error instanceof CallFailed ? error.received.details["address"] : undefined;
    throw error instanceof CallFailed && address !== undefined ? noneStarted(address, error) : error;
  }
}

function noneStarted(address: string, refusal: BatonError): CommandFailed {
  const message = `no remap was started, because that of ${address} is refused: ${refusal.message} (${refusal.code})`;
  return new CommandFailed(exitCodeOf[refusal.code], message, `remove the cause, or leave out ${address}`);
}

/** For coordinators of earlier versions, which start one remap with each call. */
async function expectAllPossible(coordinators: BatonClient, requests: readonly RemapRequest[]): Promise<void> {
  for (const request of requests) {
    const [refusal] = (await coordinators.previewRemap(request)).refusals;
    if (refusal !== undefined) throw noneStarted(request.address, refusal);
  }
}

async function createEach(
  shell: Shell,
  coordinators: BatonClient,
  requests: readonly RemapRequest[],
): Promise<Remap[]> {
  const remaps: Remap[] = [];
  for (const [index, request] of requests.entries()) {
    const idempotencyKey = keyInGroup(shell.idempotencyKey, index);
    try {
      remaps.push(await coordinators.createRemap({ ...request, idempotencyKey }));
    } catch (error) {
      if (index === 0 || !(error instanceof CallFailed)) throw error;
      const started = remaps.map(({ id, address }) => `${id} (${address})`).join(", ");
      const verdict = error.inDoubt ? "was not confirmed" : "could not be started";
      const message = `the remap of ${request.address} ${verdict}: ${error.message}`;
      throw new CommandFailed(exitCodes.failed, message, `these remaps continue, unless you abort them: ${started}`);
    }
  }
  return remaps;
}
