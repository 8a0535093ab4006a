/**
 * The nftables table of a gateway's fast path: the chains of fast-path.ts, and copies of the translation maps.
 *
 * The table belongs to the gateway's process (`flags owner`). Only that process keeps it in step with routes, firewalls and
 * mappings, so the table must go when the process ends. No other program can change or remove it.
 */
import type { IpAddress } from "../../../core/flow/address.ts";
import { gatewayChange } from "../../../core/node/gateway-change.ts";
import type { Mapping } from "../../../core/node/state.ts";
import { familyWords, wordsOf } from "../nft/rule-family.ts";
import { bypassOf } from "../nft/saved-copies.ts";
import { formatRanges } from "./address-ranges.ts";
import { type FastPathPlan, fastCounters, reaches } from "./fast-path.ts";
import { type GatewayTable, mappingsMax } from "./gateway-ruleset.ts";
import { translationChange } from "./gateway-translations.ts";

export const gatewayFastTableName = "netdev baton_gateway";

const addTable = `add table ${gatewayFastTableName} { flags owner; }\n`;

export interface FastTable {
  readonly plan: FastPathPlan;
  readonly main: GatewayTable;
}

/** A key, with its value unless it is deleted. */
type Element = readonly [IpAddress, ...IpAddress[]];
/** By the name of the map. */
type MapElements = ReadonlyMap<string, readonly Element[]>;
type Entry = Pick<Mapping, "address" | "private">;

/** Renders commands that create the table. */
export function renderFastTable(table: FastTable): string {
  const { state, accepts } = table.main;
  const isCopied = copies(table);
  const mappings = state.mappings.filter((mapping) => isCopied(mapping.private));
  const others = accepts.filter((accept) => isCopied(accept.private));
  const elements = additions(mappings, [...others, ...mappings]);
  const { chains } = table.plan;
  const plan = { ...table.plan, chains: [...chains.filter(({ hook }) => hook).map(bypassOf), ...chains] };
  return `${addTable}${linesOf([...definitions(plan), ...rulesOf(plan)])}${renderElements("add", elements)}`;
}

/** Whether {@link fastChange} can change a table with the first plan into one with the second. */
export function canChange(previous: FastPathPlan, next: FastPathPlan): boolean {
  const frameOf = ({ deviceIndexes, reach }: FastPathPlan): string =>
    [...deviceIndexes, ...[...reach.values()].map(formatRanges)].join();
  return (
    previous === next || (frameOf(previous) === frameOf(next) && rulesOf(previous).join() === rulesOf(next).join())
  );
}

export function fastChange(previous: FastTable, next: FastTable): { deleted: MapElements; added: MapElements } {
  const was = copies(previous);
  const is = copies(next);
  const before = leftOut(previous);
  const after = leftOut(next);
  const turned = new Set([...before, ...after].filter((own) => before.has(own) !== after.has(own)));
  const turnedOf = (entries: readonly Entry[]): readonly Entry[] =>
    turned.size === 0 ? [] : entries.filter((entry) => turned.has(entry.private));
  const { mappings } = gatewayChange({ ...previous.main.state, proofs: [] }, { ...next.main.state, proofs: [] });
  const { toPublic } = translationChange(previous.main, next.main);

  const oldMappings = turnedOf(previous.main.state.mappings);
  const newMappings = turnedOf(next.main.state.mappings);
  const goneAddresses = [...mappings.gone, ...oldMappings].flatMap((entry) =>
    was(entry.private) ? entry.address : [],
  );
  const goneOwn = [...oldMappings, ...turnedOf(previous.main.accepts)].map((entry) => entry.private);
  const newOwn = toPublic.added.map(([own, address]): Entry => ({ address, private: own }));
  const keys = (addresses: readonly IpAddress[]) => [...new Set(addresses)].map((address) => [address] as const);
  return {
    deleted: byMap(keys(goneAddresses), keys([...toPublic.deleted, ...goneOwn].filter(was))),
    added: additions(
      [...mappings.set, ...newMappings].filter((entry) => is(entry.private)),
      [...newOwn, ...newMappings, ...turnedOf(next.main.accepts)].filter((entry) => is(entry.private)),
    ),
  };
}

export function renderElements(verb: "add" | "delete", maps: MapElements): string {
  const listOf = (elements: readonly Element[]): string => elements.map((element) => element.join(" : ")).join(", ");
  return linesOf([...maps].map(([map, all]) => `${verb} element ${gatewayFastTableName} ${map} { ${listOf(all)} }`));
}

/** The main table counts the packets of retiring addresses, and reports that silent ones are unreachable. */
function leftOut({ plan, main }: FastTable): ReadonlySet<IpAddress> {
  return new Set([...main.retiring, ...plan.silent]);
}

/** Whether the maps have the translations of a private address. */
function copies(table: FastTable): (own: IpAddress) => boolean {
  const excluded = leftOut(table);
  return (own) => !excluded.has(own) && reaches(table.plan, own);
}

function additions(toPrivate: readonly Entry[], toPublic: readonly Entry[]): MapElements {
  return byMap(
    [...new Map(toPrivate.map((entry) => [entry.address, entry.private]))],
    [...new Map(toPublic.map((entry) => [entry.private, entry.address]))],
  );
}

function byMap(toPrivate: readonly Element[], toPublic: readonly Element[]): MapElements {
  const grouped = (name: string, elements: readonly Element[]) =>
    Map.groupBy(elements, ([key]) => wordsOf(key).named(name));
  return new Map([...grouped("to_private", toPrivate), ...grouped("to_public", toPublic)]);
}

function definitions({ chains, reach }: FastPathPlan): readonly string[] {
  const maps = [...reach.keys()].flatMap((family) => {
    const { named, addressType } = familyWords[family];
    const definition = `{ type ${addressType} : ${addressType}; size ${mappingsMax}; }`;
    return ["to_private", "to_public"].map((name) => `add map ${gatewayFastTableName} ${named(name)} ${definition}`);
  });
  return [
    ...maps,
    ...Object.values(fastCounters).map((name) => `add counter ${gatewayFastTableName} ${name}`),
    ...chains.map(({ name, hook }) => `add chain ${gatewayFastTableName} ${name}${hook ? ` { ${hook}; }` : ""}`),
  ];
}

function rulesOf({ chains }: FastPathPlan): readonly string[] {
  return chains.flatMap(({ name, rules }) => [
    `flush chain ${gatewayFastTableName} ${name}`,
    ...rules.map((rule) => `add rule ${gatewayFastTableName} ${name} ${rule}`),
  ]);
}

function linesOf(lines: readonly string[]): string {
  return lines.map((line) => `${line}\n`).join("");
}
