/** `baton nodes remove`: retires an instance, a control host, or a host that is both. */
import type { Command } from "commander";
import type { ControlClient } from "../../../src/cluster/rpc/client/control-client.ts";
import { hostNameOf } from "../../../src/core/api/control-host.ts";
import { action, addCommand, type Host } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed, isRefusal } from "../failure.ts";
import { type Removal, removeControlHost, withControl } from "../members/control-hosts.ts";
import { decommissionInstance } from "../members/decommission.ts";
import { type CommonOptions, type Shell, withAuthority } from "../shell.ts";

interface RemoveOptions extends CommonOptions {
  readonly withAgent?: true;
}

export function registerRemove(group: Command, host: Host): void {
  addCommand(group, {
    usage: "remove",
    summary: "take an instance or a control host out of the cluster, also a dead one",
    details:
      "The command refuses while the instance has an address or connections, so drain it first.\n\n" +
      "baton takes the instance off all lists of standbys, moves its shards to other hosts, revokes its certificates, and removes it from the list of instances. " +
      "If it was the last standby of an address, its name stays there, and baton status warns until you change the standbys.",
    examples: [
      { command: "baton nodes remove vm-c", what: "retire an instance" },
      { command: "baton nodes remove c1", what: "the other control hosts take over its work" },
    ],
  })
    .aliases(["rm", "delete"])
    .argument("<name>", "name of the instance or control host")
    .option("--with-agent", "also retire the instance that has the control host's name")
    .action(action(host, (name: string, options: RemoveOptions) => remove(host.shell, name, options)));
}

async function remove(shell: Shell, name: string, options: RemoveOptions): Promise<ExitCode> {
  const done = await withControl(shell, options, (control) => removeParts(shell, control, name, options));
  if (options.json) shell.terminal.json(Object.assign({ removed: name }, ...done.map(({ json }) => json)));
  else shell.terminal.lines(done.flatMap(({ lines }) => lines.map((line) => [line])));
  return exitCodes.done;
}

async function removeParts(
  shell: Shell,
  control: ControlClient,
  name: string,
  options: RemoveOptions,
): Promise<readonly Removal[]> {
  const hosts = options.withAgent ? (await control.list()).hosts : [];
  if (hosts.length > 1 && hosts.some((host) => host.name === name)) {
    // The instance comes first, because this command may be talking to the coordinator that leaves.
    const removals = await decommissionInstance(shell, options, name);
    return [...removals, await removeControlHost(shell, control, name)];
  }
  try {
    const removed = await removeControlHost(shell, control, name);
    return [removed, ...(options.withAgent ? await decommissionInstance(shell, options, name) : [])];
  } catch (error) {
    if (!isRefusal(error, "UNKNOWN_MEMBER")) throw error;
    const removals = await decommissionInstance(shell, options, name);
    if (removals.length === 0) await refuseOther(shell, options, name);
    return removals;
  }
}

/** Throws the reason why a name is neither that of an instance nor that of a control host. */
async function refuseOther(shell: Shell, options: RemoveOptions, name: string): Promise<void> {
  await withAuthority(shell, options, async (authority) => {
    const own = (await authority.credentials()).credentials.filter(
      (one) => hostNameOf(one.name) === name || one.name === name,
    );
    const refusal = (reason: string, next?: string): CommandFailed =>
      new CommandFailed(exitCodes.refused, `refused (UNKNOWN_MEMBER): ${name} ${reason}`, next);
    if (own.length === 0) throw refusal("has not joined this cluster", "baton nodes  lists the hosts that have");
    if (own.every(({ revoked }) => revoked)) throw refusal("has been removed already, so nothing is left to do");
    throw refusal("is neither an instance nor a control host", `other nodes leave with  baton nodes revoke ${name}`);
  });
}
