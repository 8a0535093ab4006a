/** Mapped and floating addresses as one list, and the change of an address's settings. Pure. */
import { gatewaysEdge } from "../../../src/core/api/edge.ts";
import type { AddressUpdate } from "../../../src/core/api/requests.ts";
import { byName, holdersOf } from "./fleet.ts";
import type { AddressRow, Tables } from "./tables.ts";

export interface ListedAddress {
  readonly address: string;
  /** A floating address may have none, or several. */
  readonly holders: readonly string[];
  /** For a floating address, its other hosts. */
  readonly standbys: readonly string[];
  readonly edge: string;
  /** Absent: a floating address. */
  readonly mapped?: AddressRow;
}

export function listAddresses(tables: Pick<Tables, "addresses" | "floating" | "remaps">): readonly ListedAddress[] {
  const holderOf = holdersOf(tables);
  const mapped = Array.from(tables.addresses.values(), (row) => {
    const holder = row.takenBy ?? holderOf(row);
    const standbys = row.standbys?.filter((name) => name !== holder) ?? [];
    return { address: row.address, holders: [holder], standbys, edge: row.edge?.name ?? gatewaysEdge, mapped: row };
  });
  const floating = Array.from(tables.floating.values(), ({ address, hosts }) => {
    const those = (holds: boolean): string[] =>
      hosts.filter((host) => host.holds === holds).map(({ instance }) => instance);
    return { address, holders: those(true), standbys: those(false), edge: "floating" };
  });
  return [...mapped, ...floating].sort((a, b) => byName(a.address, b.address));
}

/** The edge that a new address probably needs. */
export function usualEdge({ addresses, gateways }: Pick<Tables, "addresses" | "gateways">): string {
  const byEdge = Map.groupBy(addresses.values(), ({ edge }) => edge?.name ?? gatewaysEdge);
  const [most] = [...byEdge].sort(([, a], [, b]) => b.length - a.length);
  return most?.[0] ?? (gateways.size > 0 ? gatewaysEdge : "lan");
}

/** The settings as a person types them. A standby prefix is a pattern in place of the names: `web-*`. */
export type SettingTexts = Readonly<Record<Exclude<keyof AddressUpdate, "standbyPrefix">, string>>;

export function settingTexts({
  group = "",
  standbys = [],
  standbyPrefix,
  checks = [],
  onFailover = "follow",
}: AddressUpdate): SettingTexts {
  const names = standbyPrefix === undefined ? standbys.join(", ") : `${standbyPrefix}*`;
  return { group, standbys: names, checks: checks.join(" "), onFailover };
}

function standbyUpdateOf(text: string): AddressUpdate {
  const standbyPrefix = /^\s*([^\s,*]+)\*\s*$/.exec(text)?.[1];
  return standbyPrefix === undefined ? { standbys: text.split(/[\s,]+/).filter(Boolean) } : { standbyPrefix };
}

/** Only the fields that were edited, so that somebody else's change of the others stays. */
export function updateOf(before: SettingTexts, { group, standbys, checks, onFailover }: SettingTexts): AddressUpdate {
  return {
    ...(group !== before.group && { group: group.trim() }),
    ...(standbys !== before.standbys && standbyUpdateOf(standbys)),
    // The path of a URL may contain a comma.
    ...(checks !== before.checks && { checks: checks.split(/,?\s+|,(?=tcp:|https?:|$)|(?<!\/\S*),/i).filter(Boolean) }),
    ...(onFailover !== before.onFailover && { onFailover: onFailover === "cut" ? "cut" : "follow" }),
  };
}

/** The options of `baton addresses set`. */
export function updateWords({ group, standbys, standbyPrefix, checks, onFailover }: AddressUpdate): readonly string[] {
  const option = (name: string, value: string | undefined): string[] => {
    if (value === undefined) return [];
    return value === "" ? [`--no-${name}`] : [`--${name}`, value];
  };
  return [
    ...option("standby", standbys?.join(",")),
    ...option("standby-prefix", standbyPrefix),
    ...(checks?.length === 0 ? [""] : (checks ?? [])).flatMap((check) => option("check", check)),
    ...option("on-failover", onFailover),
    ...option("group", group),
  ];
}
