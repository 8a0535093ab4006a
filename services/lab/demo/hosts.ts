/** Shows which instance hosts which part of the flow table. */
import { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { outsideEndpoints } from "../config-files.ts";
import type { OpenLab } from "../directory.ts";
import type { Screen } from "./screen.ts";

export async function showHosts(lab: OpenLab, screen: Screen, signal: AbortSignal): Promise<void> {
  using coordinators = new BatonClient(outsideEndpoints(lab.plan, lab.directory), { signal });
  const [members, shards] = await Promise.all([coordinators.listMembers(), coordinators.listShards()]);
  const row = (name: string, ...cells: readonly (string | number)[]): string =>
    `  ${name.padEnd(8)}${cells.map((cell) => String(cell).padStart(15)).join("")}`;
  screen.title(`\nThe instances host the connection tracker, in ${shards.length} shards that move with their load`);
  screen.say(row("instance", "load", "primaries", "standbys", "tracked flows"));
  for (const { name, load, shards: held } of members) {
    if (held === undefined) continue;
    const flows = shards.filter(({ primary }) => primary === name).reduce((sum, shard) => sum + shard.flows, 0);
    screen.say(row(name, `${Math.round(100 * load)}%`, held.primaries, held.standbys, flows));
  }
}
