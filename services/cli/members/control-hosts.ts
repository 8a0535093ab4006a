/** The part of `baton nodes` and `baton join` that concerns control hosts. */
import type { Command } from "commander";
import type { CreatedToken } from "../../../src/cluster/rpc/client/authority-client.ts";
import type { ControlClient } from "../../../src/cluster/rpc/client/control-client.ts";
import type { ControlHostList } from "../../../src/core/api/control-host.ts";
import type { Json } from "../../../src/core/api/json.ts";
import { action, addCommand, type Host } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { type CommonOptions, learnEndpoints, type Shell, usableEndpoints } from "../shell.ts";

/** Longer than a move that fails and is taken back. */
const changeTimeoutMs = 300_000;
const pollMs = 500;

export async function withControl<T>(
  shell: Shell,
  options: CommonOptions,
  body: (control: ControlClient) => Promise<T>,
): Promise<T> {
  const { ControlClient } = await import("../../../src/cluster/rpc/client/control-client.ts");
  const endpoints = await usableEndpoints(shell, options);
  await using _learning = await learnEndpoints(endpoints);
  using control = new ControlClient({ endpoints, signal: shell.signal });
  return await body(control);
}

export function inviteControlHost(
  shell: Shell,
  options: CommonOptions,
  name: string,
  lifetimeMs: number,
): Promise<CreatedToken> {
  return withControl(shell, options, (control) => control.invite(name, lifetimeMs));
}

/** What a removal prints. */
export interface Removal {
  readonly json: Readonly<Record<string, Json>>;
  readonly lines: readonly string[];
}

export async function removeControlHost(shell: Shell, control: ControlClient, name: string): Promise<Removal> {
  await control.remove(name);
  const { hosts, ownHostRemoved } = await settled(shell, control, (list) => {
    const found = list.hosts.find((host) => host.name === name);
    if (found?.leaving === false)
      throw new CommandFailed(exitCodes.failed, `${name} stays, because the store could not leave it`, "baton status");
    return list.ownHostRemoved || (found === undefined && !list.moving);
  });
  return {
    json: { controlHosts: hosts.flatMap((host) => (host.name === name ? [] : [host.name])) },
    lines: [
      `${name} is removed, and its coordinator and tracker are revoked.`,
      ...(ownHostRemoved ? [] : [storeText(hosts)]),
      `If ${name} still runs, stop its services: systemctl disable --now baton-coordinator baton-tracker baton-nats`,
    ],
  };
}

export function registerRetry(group: Command, host: Host): void {
  addCommand(group, {
    usage: "retry",
    summary: "try again to move the cluster's data between control hosts, after a failure",
    examples: [{ command: "baton nodes retry", what: "after you have mended the cause that `baton status` names" }],
  }).action(action(host, (options: CommonOptions) => retry(host.shell, options)));
}

function retry(shell: Shell, options: CommonOptions): Promise<ExitCode> {
  return withControl(shell, options, async (control) => {
    await control.retry();
    const { hosts, change } = await settled(shell, control, isAtRest);
    if (change !== "") throw new CommandFailed(exitCodes.failed, "the store has not moved", "baton status");
    if (options.json) shell.terminal.json({ storeHosts: [...holdersOf(hosts)] });
    else shell.terminal.lines([[storeText(hosts)]]);
    return exitCodes.done;
  });
}

/** The store has its copies, or a move has failed. */
function isAtRest({ hosts, change, moving }: ControlHostList): boolean {
  return change === "" || (!moving && holdersOf(hosts).length < 3);
}

/** Waits until the store has its copies, and says where they are. `endpoint`: of this host's coordinator. */
export function awaitStore(shell: Shell, endpoint: string): Promise<string> {
  return withControl(shell, { endpoint }, async (control) =>
    storeText((await settled(shell, control, isAtRest)).hosts),
  );
}

/** Tells the user each step meanwhile. A coordinator that starts or restarts does not answer at once. */
async function settled(
  shell: Shell,
  control: ControlClient,
  isDone: (list: ControlHostList) => boolean,
): Promise<ControlHostList> {
  const { clock, terminal, signal } = shell;
  const endMs = clock.monotonicMs() + changeTimeoutMs;
  const told = new Set([""]);
  for (let change = "the coordinator does not answer"; ; await clock.sleep(pollMs, signal)) {
    const list = await control.list().catch(() => undefined);
    if (list !== undefined && isDone(list)) {
      if (list.change !== "" && !list.ownHostRemoved) terminal.note(`At the moment, ${list.change}`);
      return list;
    }
    change = list?.change ?? change;
    const [step = ""] = list?.change.split(": ") ?? [];
    if (!told.has(step)) terminal.note(`Waiting: ${step}`);
    told.add(step);
    if (clock.monotonicMs() > endMs)
      throw new CommandFailed(exitCodes.failed, `the change goes on, but has not ended: ${change}`, "baton status");
  }
}

function holdersOf(hosts: ControlHostList["hosts"]): readonly string[] {
  return hosts.filter(({ hasStore }) => hasStore).map(({ name }) => name);
}

function storeText(hosts: ControlHostList["hosts"]): string {
  const holders = holdersOf(hosts);
  if (holders.length > 1) return `The store has three copies, among ${holders.join(", ")}.`;
  const outlook = hosts.length < 3 ? " It gets three with the third control host." : "";
  return `The store has one copy${holders.map((name) => `, on ${name}`).join("")}.${outlook}`;
}
