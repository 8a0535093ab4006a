/** Finds and sets neighbours on eth0, and prints the results. The other end has 10.77.0.12 and fd77::12. */
import { execFileSync } from "node:child_process";
import { parseIpAddress } from "../../../src/core/flow/address.ts";
import {
  findNeighbour,
  hasNeighbour,
  type NeighbourKey,
  replaceNeighbour,
} from "../../../src/host/kernel/routing/neighbour.ts";
import { openRouteSocket } from "../../../src/host/kernel/routing/rtnetlink.ts";

function key(text: string): NeighbourKey {
  const address = parseIpAddress(text);
  if (address === undefined) throw new Error(text);
  return { device: "eth0", address };
}

using socket = openRouteSocket();
const other = key("10.77.0.12");
const fixed = { ...key("10.77.0.50"), linkAddress: "02:00:00:00:00:50" };

const before = findNeighbour(socket, other);
const [resolved, resolved6] = [other, key("fd77::12")].map((neighbour) => {
  execFileSync("ping", ["-c", "1", neighbour.address]);
  return findNeighbour(socket, neighbour);
});
execFileSync("ip", ["neigh", "change", other.address, "dev", "eth0", "lladdr", "02:00:00:00:00:99", "nud", "stale"]);
const stale = findNeighbour(socket, other);
const had = hasNeighbour(socket, fixed);
replaceNeighbour(socket, fixed);
replaceNeighbour(socket, fixed);
const permanent = [had, hasNeighbour(socket, fixed)];

console.log(JSON.stringify({ before: before ?? null, resolved, resolved6, stale, permanent }));
