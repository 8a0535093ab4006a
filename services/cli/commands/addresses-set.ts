/** `baton addresses set`: changes the group, the standbys and the checks of addresses. */
import { type Command, InvalidArgumentError, Option } from "commander";
import type { AddressUpdate } from "../../../src/core/api/requests.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { callForEach } from "../address-calls.ts";
import { addressListArgument } from "../address-list.ts";
import { action, addCommand, type Host } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { type OptionGroups, withOptionGroups } from "../option-groups.ts";
import { checkOption, choice } from "../policy-options.ts";
import { addressJson, addressTable } from "../render/inventory.ts";
import { type CommonOptions, type Shell, usableEndpoints } from "../shell.ts";

/** False: the option with "no-" was given. */
interface SetOptions extends CommonOptions {
  readonly group?: string | false;
  readonly standby?: readonly string[] | false;
  readonly standbyPrefix?: string;
  readonly onFailover?: "follow" | "cut";
  readonly check?: readonly string[] | false;
}

const optionGroups: OptionGroups = {
  Failover: ["--standby", "--standby-prefix", "--no-standby", "--check", "--no-check", "--on-failover"],
  "Addresses that move together": ["--group", "--no-group"],
};

export function addSet(group: Command, host: Host): void {
  const { shell } = host;
  const command = addCommand(group, {
    usage: "set",
    summary: "put addresses into a group, or give them standbys to which they fail over",
    details:
      "A group is a set of addresses that always move together.\n\n" +
      "A standby is an instance that can take the address over. " +
      "The address moves to the first healthy standby if its present host dies, or fails one of the address's health checks. " +
      "The address never moves back by itself.\n\n" +
      "One command takes up to 4,096 addresses. If some fail, it changes the others, names the failures, and exits with code 1.",
    examples: [
      { command: "baton addresses set 203.0.113.10 --group web", what: "move it with the other addresses of web" },
      { command: "baton addresses set 203.0.113.10 --standby vm-b,vm-c", what: "fail over when its host dies" },
      {
        command: "baton addresses set 203.0.113.10 --standby-prefix web-",
        what: "fail over within an autoscaling group",
      },
      { command: "baton addresses set 203.0.113.10 --check tcp:443", what: "also when its server fails" },
    ],
  })
    .argument("<address...>", "public addresses, or ranges like 10.0.1.100-10.0.1.150", addressListArgument)
    .option("--group <name>", "addresses with the same group move together", groupArgument)
    .option("--no-group", "take the address out of its group")
    .option("--standby <instances>", "instances to fail over to, in order: vm-b,vm-c", namesArgument)
    .addOption(
      new Option("--standby-prefix <prefix>", "fail over to the instances whose names begin so, also to later ones")
        .argParser(prefixArgument)
        .conflicts("standby"),
    )
    .option("--no-standby", "never fail over")
    .addOption(checkOption("fail over if it fails at the holder, and move only to an instance at which it passes"))
    .option("--no-check", "remove the checks")
    .addOption(
      choice("--on-failover <what>", "the holder's connections continue (follow, the default) or are reset (cut)", [
        "follow",
        "cut",
      ]),
    )
    .action(action(host, (addresses: readonly IpAddress[], options: SetOptions) => set(shell, addresses, options)));
  withOptionGroups(command, optionGroups);
}

async function set(shell: Shell, addresses: readonly IpAddress[], options: SetOptions): Promise<ExitCode> {
  const { terminal } = shell;
  const update = updateOf(options);
  return await callForEach(shell, options, addresses, {
    participle: "changed",
    async call(coordinators, address) {
      const view = await coordinators.updateAddress(address, update);
      if (update.onFailover === "cut" && view.onFailover !== "cut")
        throw new CommandFailed(
          exitCodes.failed,
          "the coordinator's version has ignored --on-failover",
          "upgrade all coordinators",
        );
      return view;
    },
    async show(views) {
      if (options.json) for (const view of views) terminal.json(addressJson(view));
      else terminal.lines(addressTable(views));
      for (const warning of new Set(views.flatMap(({ warnings = [] }) => warnings)))
        terminal.note(`warning: ${warning}`);
      if (!(options.standby || options.standbyPrefix) || shell.signal.aborted) return;
      const { gatherRisks } = await import("../status/failover-risks.ts");
      for (const risk of await gatherRisks(shell, await usableEndpoints(shell, options), views))
        terminal.note(`warning: ${risk}`);
    },
  });
}

function groupArgument(text: string): string {
  if (text.trim() === "") throw new InvalidArgumentError("Expected a name. To leave the group, use --no-group.");
  return text;
}

function prefixArgument(text: string): string {
  if (text.trim() === "")
    throw new InvalidArgumentError("Expected the beginning of names, such as web-. To remove it, use --no-standby.");
  return text.trim();
}

function namesArgument(text: string, earlier: readonly string[] | false = []): readonly string[] {
  const names = text.split(/[\s,]+/).filter((name) => name !== "");
  if (names.length === 0)
    throw new InvalidArgumentError("Expected names of instances. To remove them, use --no-standby.");
  if (text.includes("*"))
    throw new InvalidArgumentError("Expected names of instances. For all with a prefix, use --standby-prefix.");
  return [...(earlier || []), ...names];
}

function updateOf({ group, standby, standbyPrefix, check, onFailover }: SetOptions): AddressUpdate {
  if ((group ?? standby ?? standbyPrefix ?? check ?? onFailover) === undefined)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      "no setting is given",
      "add --group, --standby, --check or --on-failover",
    );
  return {
    ...(group !== undefined && { group: group || "" }),
    ...(standby !== undefined && { standbys: standby || [] }),
    ...(standbyPrefix !== undefined && { standbyPrefix }),
    ...(check !== undefined && { checks: check || [] }),
    ...(onFailover && { onFailover }),
  };
}
