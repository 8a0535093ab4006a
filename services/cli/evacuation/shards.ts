/** The part of `baton evacuate` and `baton nodes remove` that concerns an agent which hosts shards. */
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import type { ShardFacts } from "../../../src/core/maintenance/facts.ts";
import { keptShardsNotice } from "../../../src/core/maintenance/notices.ts";
import { agentShardsOf } from "../../../src/core/status/duties.ts";
import { warnOf } from "../free.ts";
import { untilHandedOver } from "../members/shard-handover.ts";
import { type CommonOptions, type Shell, usableEndpoints } from "../shell.ts";

/** Undefined if the instance does not host, is offline, or if the leader's version moves no shards in an evacuation. */
export async function hostedShards(coordinators: BatonClient, instance: string): Promise<ShardFacts | undefined> {
  const members = (await coordinators.listMembers()).filter(({ state }) => state === "alive" || state === "suspect");
  if (members.find(({ name }) => name === instance)?.shards === undefined) return undefined;
  return agentShardsOf(instance, { control: await coordinators.getStatus(), members });
}

export function shardsText({ leaving, staying }: ShardFacts, isUndo: boolean): string {
  if (isUndo) return "the instance may host them again";
  return staying === 0 ? `${leaving} to hand over` : `${staying}, which no other member accepts`;
}

export async function awaitShards(
  shell: Shell,
  options: CommonOptions,
  host: string,
  shards: ShardFacts,
): Promise<void> {
  if (shards.staying === 0) await untilHandedOver(shell, await usableEndpoints(shell, options), host);
  warnOf(shell, keptShardsNotice({ host, shards }));
}
