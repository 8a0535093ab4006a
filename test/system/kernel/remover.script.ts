/**
 * Acts as another program on a host: removes everything that baton has put into the kernel, one thing after the other, and
 * waits after each until it is back. Prints a {@link RemovalReport} as JSON.
 *
 * Argument: the file in which baton keeps the original values of sysctls.
 */

import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { addressFamilies, parseIpAddress } from "../../../src/core/flow/address.ts";
import { deleteDevice, listDevices, setDeviceUp } from "../../../src/host/kernel/devices/device.ts";
import { Nftables } from "../../../src/host/kernel/nftables/nftables.ts";
import { findNeighbour } from "../../../src/host/kernel/routing/neighbour.ts";
import { isOwn } from "../../../src/host/kernel/routing/ownership.ts";
import { deleteRoute, listRoutes } from "../../../src/host/kernel/routing/route.ts";
import { openRouteSocket } from "../../../src/host/kernel/routing/rtnetlink.ts";
import { deleteRule, listAllRules } from "../../../src/host/kernel/routing/rule.ts";
import { readSysctl, writeSysctl } from "../../../src/host/kernel/sysctl.ts";

export interface RemovalReport {
  readonly removed: readonly string[];
  /** What was not restored as it was, with the first difference. */
  readonly lost: readonly string[];
  readonly slowestMs: number;
}

interface Removal {
  readonly thing: string;
  remove(): unknown;
}

const restoredWithinMs = 15_000;
const pollMs = 20;
const nftables = new Nftables();
const routes = openRouteSocket();
const { settings } = JSON.parse(readFileSync(process.argv[2] ?? "", "utf8")) as {
  settings: { path: string; found: string; ours: string[] }[];
};

function nft(command: string): void {
  const outcome = nftables.run(command);
  if (!outcome.ok) throw new Error(`${command}: ${outcome.message}`);
}

function ip(...args: string[]): string {
  return execFileSync("ip", args, { encoding: "utf8" });
}

function ownRules() {
  return listAllRules(routes).filter(isOwn);
}

function ownRoutes() {
  return [...new Set(ownRules().map((rule) => rule.table))]
    .flatMap((number) => addressFamilies.flatMap((family) => listRoutes(routes, number, family)))
    .filter(isOwn);
}

function tunnels() {
  return listDevices(routes).filter(({ name }) => /^baton\d+$/.test(name));
}

/** The other end of each tunnel, as the kernel knows it. */
function neighbours() {
  const devices = new Set(tunnels().map(({ name }) => name));
  return ownRoutes().flatMap(({ device = "", destination, via }) => {
    const address = via ?? parseIpAddress(destination.replace(/\/(32|128)$/, ""));
    return devices.has(device) && address !== undefined ? [findNeighbour(routes, { device, address })] : [];
  });
}

/** Everything of baton in this kernel, without what packets change. Sorted, because a restored table has another order. */
function snapshot(): readonly string[] {
  const listings = tables.map((table) => nftables.text(`list table ${table}`));
  const elements = maps.map((name) => nftables.run(`list map inet baton ${name}`));
  return [
    ...[...listings, ...elements].flatMap((listing) => (listing.ok ? listing.output.split("\n") : [])),
    ...ownRules().map((rule) => JSON.stringify(rule)),
    ...ownRoutes().map((route) => JSON.stringify(route)),
    ...tunnels().map(({ index: _, addresses, ...device }) =>
      JSON.stringify([device, addresses.filter(({ address }) => !address.startsWith("fe80:"))]),
    ),
    ...neighbours().map((neighbour) => JSON.stringify(neighbour)),
    ...settings.map(({ path }) => `${path} ${readSysctl(path)}`),
  ].toSorted();
}

function rulesOf(table: string): readonly { readonly chain: string; readonly handle: number }[] {
  const listing = nftables.list(`list table ${table}`, { terse: true });
  if (!listing.ok) throw new Error(listing.message);
  const rules = listing.objects.flatMap(({ rule }) => (rule as { chain: string; handle: number } | undefined) ?? []);
  // nft's commands can't name a bypass.
  return rules.filter(({ chain }) => !chain.endsWith(" "));
}

/** Names of the table's chains, sets or maps. */
function namesIn(table: string, kind: string): readonly string[] {
  const text = nftables.text(`list table ${table}`);
  return [...(text.ok ? text.output : "").matchAll(new RegExp(`^\\t${kind} (\\S+) {`, "gm"))].map(
    ([, name = ""]) => name,
  );
}

function removalsIn(table: string): readonly Removal[] {
  return [
    // A restored rule has another handle, so rules are named by their position.
    ...rulesOf(table).map(({ chain }, index) => ({
      thing: `rule ${index} in chain ${chain} of ${table}`,
      remove: () => nft(`delete rule ${table} ${chain} handle ${rulesOf(table)[index]?.handle}`),
    })),
    ...["chain", "set", "map"].flatMap((kind) =>
      namesIn(table, kind).map((name) => ({
        thing: `content of ${kind} ${name} of ${table}`,
        remove: () => nft(`flush ${kind} ${table} ${name}`),
      })),
    ),
  ];
}

function removals(): readonly Removal[] {
  return [
    ...tables.filter((table) => table !== "inet baton_fence").flatMap(removalsIn),
    ...[...tables.map((table) => `delete table ${table}`), "flush ruleset"].map((command) => ({
      thing: command,
      remove: () => nft(command),
    })),
    ...ownRules().map((rule) => ({ thing: `routing rule for ${rule.table}`, remove: () => deleteRule(routes, rule) })),
    ...ownRoutes().map((route) => ({ thing: `route ${route.destination}`, remove: () => deleteRoute(routes, route) })),
    ...tunnels().flatMap(({ name }) => [
      { thing: `addresses of ${name}`, remove: () => ip("addr", "flush", "dev", name) },
      { thing: `neighbours of ${name}`, remove: () => ip("neigh", "flush", "nud", "permanent", "dev", name) },
      { thing: `${name} being up`, remove: () => setDeviceUp(routes, name, false) },
      { thing: `device ${name}`, remove: () => deleteDevice(routes, name) },
    ]),
    ...settings
      .filter(({ found, ours }) => !ours.includes(found))
      .map(({ path, found }) => ({ thing: `sysctl ${path}`, remove: () => writeSysctl(path, found) })),
  ];
}

/** Without the tables whose names are padded. The kernel lets no other program change those. */
const tables = execFileSync("nft", ["list", "tables"], { encoding: "utf8" }).match(/\w+ baton\w*$/gm) ?? [];
const maps = namesIn("inet baton", "map").filter((name) => /^to_(private|public)|^by_|_of_/.test(name));
const removed: string[] = [];
const lost: string[] = [];
let slowestMs = 0;
const wanted = snapshot();
for (const { thing, remove } of removals()) {
  const beganMs = performance.now();
  remove();
  removed.push(thing);
  let difference: string | undefined;
  do {
    const now = snapshot();
    const index = wanted.findIndex((line, position) => line !== now[position]);
    difference = index === -1 ? undefined : `${thing}: "${wanted[index]}" is "${now[index]}"`;
    if (difference !== undefined) await delay(pollMs);
  } while (difference !== undefined && performance.now() - beganMs < restoredWithinMs);
  if (difference !== undefined) lost.push(difference);
  if (lost.length > 3) break;
  slowestMs = Math.max(slowestMs, performance.now() - beganMs);
}
process.stdout.write(JSON.stringify({ removed, lost, slowestMs: Math.round(slowestMs) } satisfies RemovalReport));
