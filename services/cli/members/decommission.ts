/** Takes an instance out of the cluster. Each step can be repeated, so a second command completes an interrupted one. */
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { failureIn, isOpen, movesIn } from "../../../src/core/api/evacuation.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { type Use, useText } from "../../../src/core/api/use.ts";
import type { InstanceView } from "../../../src/core/api/views.ts";
import { standbyChoices } from "../../../src/core/inventory/standbys.ts";
import { firstExceptions } from "../../../src/core/maintenance/many-addresses.ts";
import { obstaclesToRemoval } from "../../../src/core/maintenance/removal.ts";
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
/** The leader notices within this time that a host no longer answers. */
const noticeMs = 30_000;
/** A remap aborts within this time if one of its hosts has died before the switch. */
const abortMs = 30_000;
const remapEndMs = 10_000;
const pollMs = 250;

export interface DecommissionOptions extends CommonOptions {
  /** The operator says that the host is off, so it has no connections to keep. */
  readonly dead?: true;
}

/** Empty if there is no such instance. */
export function decommissionInstance(
  shell: Shell,
  options: DecommissionOptions,
  name: string,
): Promise<readonly Removal[]> {
  return withCoordinators(shell, options, async (coordinators) => {
    const instances = await coordinators.listInstances();
    const found = instances.find((one) => one.name === name);
    if (found === undefined) return [];
    const instance = options.dead ? await untilDisconnected(shell, coordinators, found) : found;
    const moves = options.dead ? await moveAddresses(shell, coordinators, name) : [];
    await refuseIfUsed(coordinators, instance, options);
    if (!options.dead) warnOf(shell, objectionsTo(instance));
    const covered = (await coordinators.listAddresses()).filter(({ standbys }) => standbys?.includes(name));
    await withdraw(shell, options, coordinators, instance);
    await revoke(shell, options, name);
    await removeWhenDisconnected(shell, coordinators, name);
    // Remaps that wait for other hosts too may stay open.
    await untilNoRemap(shell, coordinators, ({ source }) => source === name, remapEndMs);
    const remaining = new Set(instances.flatMap((one) => (one.name === name ? [] : one.name)));
    const withoutStandby = covered
      .filter(({ instance: holder, standbys = [] }) => standbys.every((one) => one === holder || !remaining.has(one)))
      .map(({ address }) => address);
    const [first] = withoutStandby;
    const lines = [
      ...firstExceptions(
        moves.map(({ address, target }) => `${address} has moved to ${target}.`),
        "baton addresses",
      ),
      `The instance ${name} is revoked and removed.`,
      ...(first ? [`No standby is left for ${listed(withoutStandby)}. To decide, ${standbyChoices(first)}`] : []),
      `If ${name} still runs, stop its agent: systemctl disable --now baton-agent`,
    ];
    return [{ json: { withoutStandby, ...(options.dead && { moves }) }, lines }];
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

/** The leader needs some seconds to notice that a host has died. */
async function untilDisconnected(shell: Shell, coordinators: BatonClient, first: InstanceView): Promise<InstanceView> {
  const { clock, signal, terminal } = shell;
  const { name } = first;
  const endMs = clock.monotonicMs() + noticeMs;
  if (first.connected) terminal.note(`Waiting until the agent of ${name} is no longer connected.`);
  for (let instance = first; ;) {
    if (!instance.connected) return instance;
    if (clock.monotonicMs() > endMs)
      throw new CommandFailed(
        exitCodes.refused,
        `${name} is not dead: its agent is connected`,
        `run  baton drain ${name}  and then this command without --dead`,
      );
    await clock.sleep(pollMs, signal);
    instance = (await coordinators.listInstances()).find((one) => one.name === name) ?? instance;
  }
}

/** Moves a dead host's addresses, without their connections. The leader refuses unless it has a target for each. */
async function moveAddresses(
  shell: Shell,
  coordinators: BatonClient,
  name: string,
): Promise<{ address: string; target: string }[]> {
  const { clock, signal, idempotencyKey } = shell;
  // A remap that has not switched aborts without the host. Only then is it clear which addresses the host has.
  const isUndecided = ({ source, target, phase }: Remap): boolean =>
    [source, target].includes(name) && ["preparing", "arming", "switching"].includes(phase);
  await untilNoRemap(shell, coordinators, isUndecided, abortMs);
  const instance = (await coordinators.listInstances()).find((one) => one.name === name);
  if (instance === undefined || instance.addresses.length === 0) return [];
  const { id } = await coordinators.evacuate({ source: name, policy: { follow: false }, idempotencyKey });
  for (; ; await clock.sleep(pollMs, signal)) {
    const evacuation = await coordinators.getEvacuation(id);
    if (isOpen(evacuation) && movesIn("waiting", evacuation).length + movesIn("switching", evacuation).length > 0)
      continue;
    const failure = failureIn(evacuation);
    if (failure === undefined) return evacuation.moves.map(({ address, target }) => ({ address, target }));
    const next = "remove the cause, and repeat the command";
    throw new CommandFailed(exitCodes.failed, `an address has not left ${name}: ${failure}`, next);
  }
}

/** Returns after `limitMs` at the latest. */
async function untilNoRemap(
  { clock, signal }: Shell,
  coordinators: BatonClient,
  isMeant: (remap: Remap) => boolean,
  limitMs: number,
): Promise<void> {
  const endMs = clock.monotonicMs() + limitMs;
  while (clock.monotonicMs() < endMs && (await openRemaps(coordinators)).some(isMeant))
    await clock.sleep(pollMs, signal);
}

function openRemaps(coordinators: BatonClient): Promise<readonly Remap[]> {
  return coordinators.listRemaps({ openOnly: true, limit: Number.MAX_SAFE_INTEGER });
}

async function refuseIfUsed(
  coordinators: BatonClient,
  instance: InstanceView,
  { dead }: DecommissionOptions,
): Promise<void> {
  const uses = await readUses(coordinators, instance.name);
  const host = instance.connected ? "connected" : dead ? "dead" : "offline";
  const [use] = obstaclesToRemoval(uses, await openRemaps(coordinators), host);
  if (use !== undefined) throw new CommandFailed(exitCodes.refused, useText(use), remedyFor(use, instance));
}

function remedyFor({ kind, address, remap }: Use, { name, connected }: InstanceView): string {
  const ifOff = `If ${name} is off for good, run  baton nodes remove ${name} --dead`;
  if (kind.startsWith("floating")) return `run  baton drain  on ${name}${connected ? "" : `. ${ifOff}`}`;
  if (kind === "relays") return `end the relay: remap ${address} to its holder, without --steer source`;
  if (connected) return `baton drain ${name}`;
  if (kind === "arriving") return `end that remap with  baton remaps abort ${remap}  and repeat the command`;
  return `its host may still serve clients, so start its agent and drain it. ${ifOff}`;
}

/** A cordon ends the instance's turns as a standby, and an evacuation moves its shards. */
async function withdraw(
  shell: Shell,
  options: DecommissionOptions,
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
    await refuseIfUsed(coordinators, instance, options);
    if (shards === undefined) return;
    await coordinators.evacuate({ source: name, idempotencyKey: shell.idempotencyKey });
    await awaitShards(shell, options, name, shards);
    await refuseIfUsed(coordinators, instance, options);
  } catch (error) {
    shell.terminal.note(`${name} stays cordoned. To keep it, run  baton resume ${name}`);
    throw error;
  }
}

export async function revoke(shell: Shell, options: CommonOptions, name: string): Promise<void> {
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
