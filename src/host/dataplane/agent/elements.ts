/** Renders nft commands that change the agent's small sets. flow-sets.ts changes the sets of flows. */
import type { IpAddress } from "../../../core/flow/address.ts";
import type { LinkId } from "../../../core/node/state.ts";
import { setName, tableName } from "../nft/names.ts";

/** Shorter than the time for which a switch waits at the end, so that it has passed when the drain begins. */
const settlingMs = 900;

/**
 * For a short time after the switch has settled, datagrams of unknown flows still go to the previous holder. Changes
 * that the tracker had when it settled are then in the sets.
 */
export function beginSettling(link: LinkId): string {
  const set = `${tableName} ${setName.ofLink("udp_settling", link)}`;
  return `flush set ${set}\nadd element ${set} { udp timeout ${settlingMs}ms }\n`;
}

/** Removes the flows that an earlier agent was adding to `follow` when it died. */
export function forgetAdding(link: LinkId): string {
  return `flush set ${tableName} ${setName.ofLink("adding", link)}\n`;
}

/** Adds clients to a set of clients with affinity, for as long as they have flows there. */
export function addClients(name: string, clients: readonly IpAddress[]): string {
  return replaceClients(name, clients, "");
}

/** Lets the clients' new flows go to the owner for some more time. */
export function expireClients(name: string, clients: readonly IpAddress[], seconds: number): string {
  return replaceClients(name, clients, ` timeout ${Math.max(1, seconds)}s`);
}

/** Removes the elements first, because adding an element that exists does not change its timeout. */
function replaceClients(name: string, clients: readonly IpAddress[], timeout: string): string {
  if (clients.length === 0) return "";
  const set = `${tableName} ${name}`;
  const list = `{ ${clients.join(", ")} }`;
  const timed = `{ ${clients.map((client) => `${client}${timeout}`).join(", ")} }`;
  return `add element ${set} ${list}\ndelete element ${set} ${list}\nadd element ${set} ${timed}\n`;
}

/** Replaces the list of ports that have a listener bound to exactly this address. */
export function setBoundPorts(address: IpAddress, ports: readonly number[]): string {
  const set = setName.ofAddress("bound", address);
  const flush = `flush set ${tableName} ${set}\n`;
  return ports.length === 0 ? flush : `${flush}add element ${tableName} ${set} { ${ports.join(", ")} }\n`;
}

/** Adds UDP ports at which the owner counts as a server, even if it sends first. */
export function addServedPorts(link: LinkId, ports: readonly number[]): string {
  return `add element ${tableName} ${setName.ofLink("udp_served", link)} { ${ports.join(", ")} }\n`;
}
