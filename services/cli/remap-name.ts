/** Finds the remap that a user names by its address, its id, or the beginning of its id. */
import type { BatonClient } from "../../src/cluster/rpc/client/baton-client.ts";
import { hasEnded } from "../../src/core/api/goal.ts";
import type { Remap } from "../../src/core/api/remap.ts";
import { type IpAddress, parseIpAddress } from "../../src/core/flow/address.ts";
import { listed } from "../../src/core/status/words.ts";
import { withoutPrefixLength } from "./command.ts";
import { exitCodes } from "./exit-code.ts";
import { CommandFailed } from "./failure.ts";

type Lists = Pick<BatonClient, "listRemaps">;

/** For `read`, an address without an open remap names its newest one. */
export type Purpose = "read" | "change" | "abort";

const wholeId = /^r[0-9a-z]+-[0-9a-f]{10}$/;
const openRemapsMax = 1_000_000;

/** Undefined: the name is a whole id, or nothing that the lists have. The coordinator then looks it up, also in its history. */
export async function findRemap(coordinators: Lists, name: string, purpose: Purpose): Promise<Remap | undefined> {
  const text = name.trim().toLowerCase();
  // A script's empty variable must not name the only remap.
  if (text === "" || wholeId.test(name)) return undefined;
  const address = parseIpAddress(withoutPrefixLength(text));
  const filter = address === undefined ? {} : { address };
  // A long drain may be older than all of the newest remaps.
  const lists = await Promise.all([
    coordinators.listRemaps(filter),
    coordinators.listRemaps({ ...filter, openOnly: true, limit: openRemapsMax }),
  ]);
  const known = new Map(lists.flat().map((remap) => [remap.id, remap]));
  if (address !== undefined) return ofAddress(address, [...known.values()], purpose);
  if (known.has(name)) return undefined;
  const matching = [...known.values()].filter(({ id }) => id.startsWith(text));
  return atMostOne(matching, `${matching.length} remaps begin with ${text}`);
}

function ofAddress(address: IpAddress, newestFirst: readonly Remap[], purpose: Purpose): Remap {
  const open = newestFirst.filter((remap) => !hasEnded(remap));
  const found = atMostOne(open, `${address} has ${open.length} open remaps`);
  if (found !== undefined && purpose === "abort") refuseReturn(found, newestFirst);
  if (found !== undefined) return found;
  if (purpose === "read" && newestFirst[0] !== undefined) return newestFirst[0];
  const message = `${address} has no ${purpose === "read" ? "recent" : "open"} remap`;
  throw new CommandFailed(exitCodes.refused, message, "list the remaps:  baton remaps");
}

/** A second abort, or one after a failed check, would send the address to the target that it has just left. */
function refuseReturn(open: Remap, newestFirst: readonly Remap[]): void {
  const before = newestFirst.find(({ generation, phase }) => generation < open.generation && phase !== "aborted");
  if (before?.returned === undefined || before.source !== open.target) return;
  const message = `${open.address} has already returned to ${open.target}, because ${before.returned}`;
  throw new CommandFailed(
    exitCodes.refused,
    message,
    `to move it to ${open.source} again:  baton remaps abort ${open.id}`,
  );
}

function atMostOne(remaps: readonly Remap[], several: string): Remap | undefined {
  if (remaps.length <= 1) return remaps[0];
  throw new CommandFailed(exitCodes.refused, `${several}: ${listed(remaps.map(remapLabel))}`, "name one by its id");
}

export function remapLabel({ id, address, source, target }: Remap): string {
  return `${id} (${address} from ${source} to ${target})`;
}
