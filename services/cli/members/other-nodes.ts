/** The part of `baton nodes remove` for nodes that are neither instances nor control hosts. It removes only those that don't run. */
import { nodeRoles } from "../../../src/cluster/authority/role.ts";
import { hostNameOf } from "../../../src/core/api/control-host.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { type CommonOptions, type Shell, withAuthority, withCoordinators } from "../shell.ts";
import type { Removal } from "./control-hosts.ts";
import { revoke } from "./decommission.ts";

/** Empty if there is no such gateway, or if it is connected. */
export function removeDeadGateway(shell: Shell, options: CommonOptions, name: string): Promise<readonly Removal[]> {
  return withCoordinators(shell, options, async (coordinators) => {
    if (!(await coordinators.listGateways()).some((one) => one.name === name && !one.connected)) return [];
    await revoke(shell, options, name);
    await coordinators.removeGateway(name);
    return [{ json: {}, lines: [`The gateway ${name} is revoked and removed.`] }];
  });
}

/** For a node that has only its certificate left: a dead tracker, a host that has never connected, or one after `baton instances rm`. */
export async function revokeUnlisted(shell: Shell, options: CommonOptions, name: string): Promise<Removal> {
  const refusal = (reason: string, next?: string): CommandFailed =>
    new CommandFailed(exitCodes.refused, `refused (UNKNOWN_MEMBER): ${name} ${reason}`, next);
  await withAuthority(shell, options, async (authority) => {
    const own = (await authority.credentials()).credentials.filter(
      (one) => isNode(one) && (hostNameOf(one.name) === name || one.name === name),
    );
    if (own.length === 0) throw refusal("has not joined this cluster", "baton nodes  lists the hosts that have");
    if (own.every(({ revoked }) => revoked)) throw refusal("has been removed already, so nothing is left to do");
    return exitCodes.done;
  });
  if (await isRunning(shell, options, name))
    throw refusal(
      "still runs, and is neither an instance nor a control host",
      `stop it and repeat the command, or take only its access away with  baton nodes revoke ${name}`,
    );
  await revoke(shell, options, name);
  return { json: {}, lines: [`${name} is revoked and removed.`] };
}

function isNode({ role }: { readonly role: string }): boolean {
  return nodeRoles.some((known) => known === role);
}

function isRunning(shell: Shell, options: CommonOptions, name: string): Promise<boolean> {
  return withCoordinators(shell, options, async (coordinators) => {
    const [gateways, members] = await Promise.all([coordinators.listGateways(), coordinators.listMembers()]);
    return (
      gateways.some((one) => one.name === name && one.connected) ||
      members.some((one) => one.name === name && one.state === "alive")
    );
  });
}
