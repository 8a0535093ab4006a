/** Changes of the agent's small sets, and their commands for nft. flow-sets.ts changes the sets of flows. */
import type { IpAddress } from "../../../core/flow/address.ts";
import type { LinkId } from "../../../core/node/state.ts";
import { setName, tableName } from "../nft/names.ts";
import type { Place } from "../nft/pools.ts";

export interface ElementChange {
  /** Both succeed whether or not the set has the keys. `put` also replaces their timeout. */
  readonly action: "put" | "remove";
  /** A name of names.ts. */
  readonly set: string;
  readonly keys: readonly (string | number)[];
  readonly timeoutMs?: number;
}

/** Shorter than the time for which a switch waits at the end, so that it has passed when the drain begins. */
const settlingMs = 900;

/**
 * For a short time after the switch has settled, datagrams of unknown flows still go to the previous holder. Changes
 * that the tracker had when it settled are then in the sets.
 */
export function beginSettling(link: LinkId): ElementChange {
  return { action: "put", set: setName.ofLink("udp_settling", link), keys: ["udp"], timeoutMs: settlingMs };
}

/** Adds clients to a set of clients with affinity, for as long as they have flows there. */
export function addClients(set: string, clients: readonly IpAddress[]): ElementChange {
  return { action: "put", set, keys: clients };
}

/** Lets the clients' new flows go to the owner for some more time. */
export function expireClients(set: string, clients: readonly IpAddress[], seconds: number): ElementChange {
  return { action: "put", set, keys: clients, timeoutMs: Math.max(1, seconds) * 1_000 };
}

/** Adds UDP ports at which the owner counts as a server, even if it sends first. */
export function addServedPorts(link: LinkId, ports: readonly number[]): ElementChange {
  return { action: "put", set: setName.ofLink("udp_served", link), keys: ports };
}

/**
 * One transaction with at most three commands for each of the kernel's sets. Of several changes of a key, the last one counts.
 * The elements are removed first, because adding one that exists does not change its timeout.
 */
export function renderElementChanges(changes: readonly ElementChange[], placeOf: (name: string) => Place): string {
  const bySet = new Map<string, Map<string, ElementChange>>();
  for (const change of changes.filter(({ keys }) => keys.length > 0)) {
    const { set, own } = placeOf(change.set);
    const byKey = bySet.get(set) ?? new Map<string, ElementChange>();
    for (const key of change.keys) byKey.set(`${own} . ${key}`, change);
    bySet.set(set, byKey);
  }
  const commands = [...bySet].flatMap(([set, byKey]) => {
    const command = (verb: string, elements: readonly string[]): string[] =>
      elements.length === 0 ? [] : [`${verb} element ${tableName} ${set} { ${elements.join(", ")} }\n`];
    const keys = [...byKey.keys()];
    const kept = [...byKey].flatMap(([key, { action, timeoutMs }]) =>
      action === "remove" ? [] : timeoutMs === undefined ? key : `${key} timeout ${durationOf(timeoutMs)}`,
    );
    return [...command("add", keys), ...command("delete", keys), ...command("add", kept)];
  });
  return commands.join("");
}

/** nft refuses a number with more than eight digits. */
function durationOf(milliseconds: number): string {
  return milliseconds % 1_000 === 0 ? `${milliseconds / 1_000}s` : `${milliseconds}ms`;
}
