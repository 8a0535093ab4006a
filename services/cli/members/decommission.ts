/** Takes an instance out of the cluster. Each step can be repeated, so a second command completes an interrupted one. */
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { type Use, useText } from "../../../src/core/api/use.ts";
import type { InstanceView } from "../../../src/core/api/views.ts";
import { standbyChoices } from "../../../src/core/inventory/standbys.ts";
import { mayBeSwitchedOff } from "../../../src/core/maintenance/verdict.ts";
import { listed } from "../../../src/core/status/words.ts";
import { awaitShards, hostedShards } from "../evacuation/shards.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed, isRefusal } from "../failure.ts";
import { readUses, warnOf } from "../free.ts";
import { type CommonOptions, type Shell, withAuthority, withCoordinators } from "../shell.ts";
import type { Removal } from "./control-hosts.ts";
import { warnOfOutdatedNats } from "./warnings.ts";

/** The leader ends the connection of a revoked agent within this time. */
const revocationMs = 60_000;
const pollMs = 250;

/** Empty if there is no such instance. */
export function decommissionInstance(shell: Shell, options: CommonOptions, name: string): Promise<readonly Removal[]> {
  return withCoordinators(shell, options, async (coordinators) => {
    const instances = await coordinators.listInstances();
    const instance = instances.find((one) => one.name === name);
    if (instance === undefined) return [];
    await refuseIfUsed(coordinators, instance);
    warnOf(shell, objectionsTo(instance));
    const covered = (await coordinators.listAddresses()).filter(({ standbys }) => standbys?.includes(name));
    await withdraw(shell, options, coordinators, instance);
    await revoke(shell, options, name);
    await removeWhenDisconnected(shell, coordinators, name);
    const remaining = new Set(instances.flatMap((one) => (one.name === name ? [] : one.name)));
    const withoutStandby = covered
      .filter(({ instance: holder, standbys = [] }) => standbys.every((one) => one === holder || !remaining.has(one)))
      .map(({ address }) => address);
    const [first] = withoutStandby;
    const lines = [
      `The instance ${name} is revoked and removed.`,
      ...(first ? [`No standby is left for ${listed(withoutStandby)}. To decide, ${standbyChoices(first)}`] : []),
      `If ${name} still runs, stop its agent: systemctl disable --now baton-agent`,
    ];
    return [{ json: { withoutStandby }, lines }];
  });
}

/**
 * The verdict's sentences about a host that no address needs. They forbid no removal, because the drain that has moved the
 * addresses may have ignored them.
 */
export function objectionsTo({
  name,
  connected,
  movedClients = [],
}: Pick<InstanceView, "name" | "connected" | "movedClients">): readonly string[] {
  const { notices } = mayBeSwitchedOff({ host: name, isOffline: !connected });
  const { reasons } = mayBeSwitchedOff({ host: name, clients: movedClients });
  return [
    ...notices,
    ...reasons.filter(({ action }) => action === "undo").map(({ text }) => `Since its drain, ${text}.`),
  ];
}

async function refuseIfUsed(coordinators: BatonClient, instance: InstanceView): Promise<void> {
  const [use] = await readUses(coordinators, instance.name);
  if (use !== undefined) throw new CommandFailed(exitCodes.refused, useText(use), remedyFor(use, instance));
}

function remedyFor({ kind, address }: Use, { name, connected }: InstanceView): string {
  if (kind.startsWith("floating")) return `run  baton drain  on ${name}`;
  if (kind === "relays") return `end the relay: remap ${address} to its holder, without --steer source`;
  if (connected) return `baton drain ${name}`;
  return kind === "leaving"
    ? `start its agent. If its host is gone, run  baton instances rm ${name}  and  baton nodes revoke ${name}`
    : `start its agent. If its host is gone, run  baton evacuate ${name} --no-follow`;
}

/** A cordon ends the instance's turns as a standby, and an evacuation moves its shards. */
async function withdraw(
  shell: Shell,
  options: CommonOptions,
  coordinators: BatonClient,
  instance: InstanceView,
): Promise<void> {
  const { name, connected } = instance;
  const shards = connected ? await hostedShards(coordinators, name) : undefined;
  if (shards !== undefined && shards.staying > 0)
    throw new CommandFailed(
      exitCodes.refused,
      `${name} hosts shards that no other member accepts`,
      "start a tracker, or run  baton hosting on  on another instance",
    );
  await coordinators.cordonInstance(name);
  try {
    // An address may have arrived before the cordon, and an operator can still move one there.
    await refuseIfUsed(coordinators, instance);
    if (shards === undefined) return;
    await coordinators.evacuate({ source: name, idempotencyKey: shell.idempotencyKey });
    await awaitShards(shell, options, name, shards);
    await refuseIfUsed(coordinators, instance);
  } catch (error) {
    shell.terminal.note(`${name} stays cordoned. To keep it, run  baton resume ${name}`);
    throw error;
  }
}

async function revoke(shell: Shell, options: CommonOptions, name: string): Promise<void> {
  await withAuthority(shell, options, async (authority) => {
    try {
      await authority.revoke(name, false);
    } catch (error) {
      // It is revoked already.
      if (!isRefusal(error, "UNKNOWN_MEMBER")) throw error;
    }
    await warnOfOutdatedNats(shell, authority);
    return exitCodes.done;
  });
}

async function removeWhenDisconnected(
  { clock, signal }: Shell,
  coordinators: BatonClient,
  name: string,
): Promise<void> {
  const endMs = clock.monotonicMs() + revocationMs;
  for (; ; await clock.sleep(pollMs, signal)) {
    try {
      return await coordinators.removeInstance(name);
    } catch (error) {
      if (!isRefusal(error, "WRONG_PHASE") || clock.monotonicMs() > endMs) throw error;
    }
  }
}
