/** The part of `baton evacuate` that concerns an instance which hosts shards. */
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { counted } from "../../../src/core/api/units.ts";
import { replacesOthers } from "../../../src/core/placement/candidate.ts";
import { untilHandedOver } from "../members/shard-handover.ts";
import { type CommonOptions, type Shell, usableEndpoints } from "../shell.ts";

export interface HostedShards {
  readonly count: number;
  /** Another member accepts them. */
  readonly canMove: boolean;
}

/** Undefined if the instance does not host, is offline, or if the leader's version moves no shards in an evacuation. */
export async function hostedShards(coordinators: BatonClient, instance: string): Promise<HostedShards | undefined> {
  const running = (await coordinators.listMembers()).filter(({ state }) => state === "alive" || state === "suspect");
  const shards = running.find(({ name }) => name === instance)?.shards;
  const canMove = running.some(({ name, hosting }) => name !== instance && replacesOthers(hosting));
  return shards && { count: shards.primaries + shards.standbys, canMove };
}

export function shardsText({ count, canMove }: HostedShards, isUndo: boolean): string {
  if (isUndo) return "the instance may host them again";
  return canMove ? `${count} to hand over` : `${count}, which no other member accepts`;
}

export async function awaitShards(
  shell: Shell,
  options: CommonOptions,
  instance: string,
  { count, canMove }: HostedShards,
): Promise<void> {
  if (canMove) await untilHandedOver(shell, await usableEndpoints(shell, options), instance);
  else if (count > 0)
    shell.terminal.note(`warning: no other member accepts shards, so ${instance} keeps ${counted(count, "shard")}`);
}
