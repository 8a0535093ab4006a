/** `baton nodes remove`: takes a host out of the cluster, whichever roles it has. */
import type { Command } from "commander";
import type { ControlClient } from "../../../src/cluster/rpc/client/control-client.ts";
import { action, addCommand, type Host } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { isRefusal } from "../failure.ts";
import { type Removal, removeControlHost, withControl } from "../members/control-hosts.ts";
import { type DecommissionOptions, decommissionInstance } from "../members/decommission.ts";
import { removeDeadGateway, revokeUnlisted } from "../members/other-nodes.ts";
import { type Shell, withCoordinators } from "../shell.ts";

interface RemoveOptions extends DecommissionOptions {
  readonly withAgent?: true;
}

export function registerRemove(group: Command, host: Host): void {
  addCommand(group, {
    usage: "remove",
    summary: "take a host out of the cluster, also a dead one",
    details:
      "The command refuses while the instance has an address or connections, so drain it first. " +
      "If the host is dead, give --dead instead.\n\n" +
      "baton takes the instance off all lists of standbys, moves its shards to other hosts, revokes its certificates, ends the remaps that wait for it, and removes it from the list of instances. " +
      "If it was the last standby of an address, its name stays there, and baton status warns until you change the standbys.\n\n" +
      'See "Remove a host" in docs/setup/lan.md.',
    examples: [
      { command: "baton nodes remove vm-c", what: "retire an instance" },
      { command: "baton nodes remove vm-c --dead", what: "vm-c is off for good, and may still have addresses" },
      { command: "baton nodes remove c1", what: "the other control hosts take over its work" },
    ],
  })
    .aliases(["rm", "delete"])
    .argument("<name>", "name of the host")
    .option("--with-agent", "also retire the instance that has the control host's name")
    .option("--dead", "the host is off for good: give up its connections, move its addresses, and remove all its roles")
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
  const withAgent = options.withAgent ?? options.dead;
  const isListed = async (): Promise<boolean> => {
    const { hosts } = await control.list();
    return hosts.length > 1 && hosts.some((host) => host.name === name);
  };
  const removeNodes = async (): Promise<readonly Removal[]> => [
    ...(await decommissionInstance(shell, options, name)),
    ...(await removeDeadGateway(shell, options, name)),
  ];
  const removeOtherRoles = (): Promise<readonly Removal[]> =>
    options.dead ? removeNodes() : decommissionInstance(shell, options, name);
  if (withAgent && (await isListed())) {
    // The instance comes first, because this command may be talking to the coordinator that leaves.
    const removals = await removeOtherRoles();
    return [...removals, await removeControlHost(shell, control, name)];
  }
  const note = withAgent ? [] : await agentNote(shell, options, name);
  try {
    const removed = await removeControlHost(shell, control, name);
    return [removed, ...(withAgent ? await removeOtherRoles() : note)];
  } catch (error) {
    if (!isRefusal(error, "UNKNOWN_MEMBER")) throw error;
    const removals = await removeNodes();
    return removals.length > 0 ? removals : [await revokeUnlisted(shell, options, name)];
  }
}

/** A host that is both keeps its agent without --with-agent. */
function agentNote(shell: Shell, options: RemoveOptions, name: string): Promise<readonly Removal[]> {
  return withCoordinators(shell, options, async (coordinators) => {
    const stays = (await coordinators.listInstances()).some((one) => one.name === name);
    const line = `The instance ${name} stays in the cluster. To remove it too, run this command again.`;
    return stays ? [{ json: {}, lines: [line] }] : [];
  }).catch(() => []);
}
