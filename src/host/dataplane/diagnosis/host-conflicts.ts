/**
 * Finds settings of other programs on a host that stop or divert baton's packets, and the command that mends each.
 *
 * The input is what `ip -json rule` and `nft -json list ruleset` print, parsed. Unknown parts are ignored, because other
 * versions of these programs print more.
 */
import type { Prefix } from "../../../core/flow/address.ts";
import { formatMark, type MarkLayout } from "../nft/mark.ts";
import { isOwnTable } from "../nft/names.ts";
import { channelDevices, firewalldCommands, firewalldTable, isPolicyChain } from "./firewalld.ts";

export interface Conflict {
  readonly found: string;
  /** Command or setting that mends it. */
  readonly remedy: string;
}

type Json = Readonly<Record<string, unknown>>;

/** Selectors of a routing rule that leave out baton's packets, or may do so. */
const narrowSelectors = ["fwmark", "iif", "oif", "ipproto", "uid_start", "sport", "dport", "l3mdev"];
/** Protocol number of the routing rules that baton creates, as iproute2 prints it. */
const ownProtocol = "183";
/** Distance behind baton's rules to which a conflicting rule is moved. */
const behind = 100;

/**
 * Routing rules that come before baton's, at `preference`, and that also match marked packets. They divert the replies of
 * followed connections past the channel.
 */
export function divertingRules(rules: unknown, preference: number): readonly Conflict[] {
  return listOf(rules).flatMap((rule) => {
    const { priority, table, protocol } = rule;
    if (typeof priority !== "number" || priority >= preference || protocol === ownProtocol) return [];
    if (table === undefined || table === "local" || table === "255") return [];
    if (narrowSelectors.some((selector) => selector in rule)) return [];
    const text = `${selectorText(rule)} lookup ${String(table)}`;
    return [
      {
        found: `routing rule ${priority} (${text}) comes before baton's and diverts replies of old connections`,
        remedy: `ip rule add priority ${preference + behind} ${text} && ip rule del priority ${priority} ${text}`,
      },
    ];
  });
}

/** For a host without diverting rules. Names the rules by source address, which would divert if they came first. */
export function precedenceText(rules: unknown): string {
  const bySource = listOf(rules)
    .filter(({ src = "all", table }) => src !== "all" && table !== undefined)
    .map((rule) => `${rule["priority"]} (${selectorText(rule)} lookup ${rule["table"]})`);
  return bySource.length === 0 ? "no rule comes before baton's" : `baton's rules come before ${bySource.join(", ")}`;
}

function selectorText({ src = "all", srclen, dst, dstlen }: Json): string {
  const prefix = (address: unknown, length: unknown) => `${address}${length === undefined ? "" : `/${length}`}`;
  return `from ${prefix(src, srclen)}${dst === undefined ? "" : ` to ${prefix(dst, dstlen)}`}`;
}

/** What a host forwards for baton: marked packets at the fabric's devices of an instance, and packets between two devices on a gateway. */
export type Forwarded = {
  /** Empty if it is not known. */
  readonly fabric: readonly Prefix[];
} & (
  | { readonly kind: "marked"; readonly marks: MarkLayout; readonly devices: readonly string[] }
  | { readonly kind: "between"; readonly devices: readonly [string, string] }
);

const ufwChain = "ufw-user-forward";
/** Chains in which ufw and Docker keep the administrator's rules for forwarded packets. */
const userChains = [ufwChain, "ufw6-user-forward", "DOCKER-USER"];

/** Chains of other programs that drop forwarded packets and have no exception for baton's. */
export function droppingChains(ruleset: unknown, forwarded: Forwarded): readonly Conflict[] {
  const objects = listOf((ruleset as Json | undefined)?.["nftables"]);
  const rules = recordsAt(objects, "rule");
  return foreignChains(objects).flatMap((chain) => {
    const { family, table, name, policy } = chain;
    const ofTable = rules.filter((rule) => rule["family"] === family && rule["table"] === table);
    const own = ofTable.filter((rule) => rule["chain"] === name);
    const ofUsers = ofTable.filter((rule) => userChains.includes(String(rule["chain"])));
    const last = own.at(-1);
    if (policy !== "drop" && !(last !== undefined && isFinalDrop(last))) return [];
    if ([...own, ...ofUsers].some((rule) => isException(rule, forwarded))) return [];
    if (table === firewalldTable && acceptsFabric(ofTable, forwarded.fabric)) return [];
    const place = placeOf(chain);
    return [{ found: `chain ${place} drops forwarded packets`, remedy: exceptionText(place, forwarded, objects) }];
  });
}

/**
 * Names the firewall of a host that no longer forwards certain packets, and the command that accepts them. `chains` are the
 * objects of `nft -json list chains`, which is short on every host.
 */
export function firewallText(what: string, chains: readonly Json[], forwarded: Forwarded): string {
  const all = foreignChains(chains);
  const dropping = all.filter(({ policy }) => policy === "drop");
  // A chain that accepts by default may still have a rule that drops.
  const suspects = (dropping.length > 0 ? dropping : all).map(placeOf);
  if (suspects.length === 0)
    return `this host does not forward ${what}, and nftables has no firewall: check its routes`;
  const commands = [...new Set(suspects.map((place) => exceptionText(place, forwarded, chains)))].join(" && ");
  return `this host's firewall drops ${what} (${suspects.join(", ")}); to accept them, run: ${commands}`;
}

/** Chains of other programs at the hook `forward`. */
function foreignChains(objects: readonly Json[]): readonly Json[] {
  return recordsAt(objects, "chain").filter(
    (chain) => chain["hook"] === "forward" && !isOwnTable(String(chain["table"])),
  );
}

function placeOf({ family, table, name }: Json): string {
  return `${family} ${table} ${name}`;
}

function isFinalDrop(rule: Json): boolean {
  const statements = listOf(rule["expr"]).filter((statement) => !("counter" in statement) && !("log" in statement));
  return (
    statements.length === 1 && statements[0] !== undefined && ("drop" in statements[0] || "reject" in statements[0])
  );
}

/** iptables' matches are opaque in this output, so a rule that accepts by mark counts whatever the value is. */
function isException(rule: Json, forwarded: Forwarded): boolean {
  const statements = listOf(rule["expr"]);
  if (!statements.some((statement) => "accept" in statement)) return false;
  const text = JSON.stringify(statements);
  if (statements.every((statement) => "accept" in statement || "counter" in statement)) return true;
  return forwarded.kind === "marked"
    ? text.includes('"mark"')
    : forwarded.devices.every((device) => text.includes(JSON.stringify(device)));
}

function acceptsFabric(firewalldRules: readonly Json[], fabric: readonly Prefix[]): boolean {
  const jumps = firewalldRules.flatMap(({ expr }) => recordsAt(listOf(expr), "jump"));
  const text = JSON.stringify(firewalldRules.filter(({ chain }) => isPolicyChain(chain, "_allow")));
  return (
    jumps.some(({ target }) => isPolicyChain(target)) &&
    fabric.every(({ address }) => text.includes(JSON.stringify(address)))
  );
}

/**
 * Chains that iptables manages are changed with iptables, so that it can still list them. Rules of ufw last beyond a
 * reboot, but can't match marks.
 */
function exceptionText(place: string, forwarded: Forwarded, objects: readonly Json[]): string {
  const [family, table, name] = place.split(" ");
  const hasChain = (isWanted: (name: unknown) => boolean): boolean =>
    recordsAt(objects, "chain").some((chain) => isWanted(chain["name"]));
  if (table === firewalldTable) {
    const devices = [...forwarded.devices, ...(forwarded.kind === "marked" ? channelDevices : [])];
    return firewalldCommands(devices, forwarded.fabric, hasChain(isPolicyChain));
  }
  const legacy = (family === "ip" || family === "ip6") && table === "filter" && name === "FORWARD";
  const iptables = family === "ip6" ? "ip6tables" : "iptables";
  if (forwarded.kind === "between") {
    const [a, b] = forwarded.devices;
    const pairs = [
      [a, b],
      [b, a],
    ];
    if (legacy && hasChain((each) => each === ufwChain))
      return pairs.map(([from, to]) => `ufw route allow in on ${from} out on ${to}`).join(" && ");
    return pairs
      .map(([from, to]) =>
        legacy
          ? `${iptables} -I FORWARD -i ${from} -o ${to} -j ACCEPT`
          : `nft insert rule ${place} iifname ${from} oifname ${to} accept`,
      )
      .join(" && ");
  }
  const mask = formatMark(forwarded.marks.mask);
  return legacy
    ? `${iptables} -I FORWARD -m mark ! --mark 0/${mask} -j ACCEPT`
    : `nft insert rule ${place} meta mark and ${mask} != 0 accept`;
}

function recordOf(value: unknown): Json | undefined {
  return typeof value === "object" && value !== null && !Array.isArray(value) ? (value as Json) : undefined;
}

function listOf(value: unknown): readonly Json[] {
  return Array.isArray(value) ? value.map(recordOf).filter((entry) => entry !== undefined) : [];
}

function recordsAt(objects: readonly Json[], key: string): readonly Json[] {
  return objects.map((object) => recordOf(object[key])).filter((found) => found !== undefined);
}
