/**
 * Finds settings of other programs on a host that stop or divert baton's packets, and the command that mends each.
 *
 * The input is what `ip -json rule` and `nft -json list ruleset` print, parsed. Unknown parts are ignored, because other
 * versions of these programs print more.
 */
import { formatPrefix, type Prefix, prefixesOf } from "../../../core/flow/address.ts";
import { formatMark, type MarkLayout } from "../nft/mark.ts";
import { isOwnTable } from "../nft/names.ts";
import { channelDevices, firewalldCommands, firewalldTable, firewalldWarning, isPolicyChain } from "./firewalld.ts";
import { dockerChain, keptByDocker, keptByUfw } from "./lasting-rules.ts";

export interface Conflict {
  readonly found: string;
  /** Command or setting that mends it. */
  readonly remedy: string;
  /** A shell command that mends it, also beyond a reboot. */
  readonly fix?: string;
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
  /** The public device comes first. */
  | { readonly kind: "between"; readonly devices: readonly [string, string] }
);

const ufwChain = "ufw-user-forward";
/** Chains in which ufw and Docker keep the administrator's rules for forwarded packets. */
const userChains = [ufwChain, "ufw6-user-forward", "ufw-before-forward", "ufw6-before-forward", dockerChain];

/** Chains of other programs that drop forwarded packets and have no exception for baton's. */
export function droppingChains(ruleset: unknown, forwarded: Forwarded): readonly Conflict[] {
  const objects = listOf((ruleset as Json | undefined)?.["nftables"]);
  const rules = recordsAt(objects, "rule");
  return foreignChains(objects).flatMap((chain) => {
    const { family, table, name, policy } = chain;
    if (family === "ip6" && leavesIpv6Alone(forwarded)) return [];
    const ofTable = rules.filter((rule) => rule["family"] === family && rule["table"] === table);
    const own = ofTable.filter((rule) => rule["chain"] === name);
    const ofUsers = ofTable.filter((rule) => userChains.includes(String(rule["chain"])));
    const last = own.at(-1);
    if (policy !== "drop" && !(last !== undefined && isFinalDrop(last))) return [];
    if ([...own, ...ofUsers].some((rule) => isException(rule, forwarded))) return [];
    if (table === firewalldTable && acceptsFabric(ofTable, forwarded.fabric)) return [];
    const place = placeOf(chain);
    const found = `chain ${place} drops forwarded packets${table === firewalldTable ? firewalldWarning : ""}`;
    return [{ found, ...exception(place, forwarded, objects) }];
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
  const commands = [...new Set(suspects.map((place) => exception(place, forwarded, chains).remedy))].join(" && ");
  const order = forwarded.kind === "between" && dropping.length === 0 ? "; rules that ban clients must stay first" : "";
  return `this host's firewall drops ${what} (${suspects.join(", ")})${order}; to accept them, run: ${commands}`;
}

/** Chains of other programs at the hook `forward`. */
function foreignChains(objects: readonly Json[]): readonly Json[] {
  return recordsAt(objects, "chain").filter(
    (chain) => chain["hook"] === "forward" && !isOwnTable(String(chain["table"])),
  );
}

function leavesIpv6Alone({ kind, fabric }: Forwarded): boolean {
  return kind === "between" && fabric.length > 0 && prefixesOf(6, fabric).length === 0;
}

/**
 * Where a new rule goes, in the words of nft and iptables. A gateway's rule accepts new connections, so it must follow the
 * rules that ban clients. An instance's rule accepts only packets of connections that exist.
 */
function positionIn(place: string, { kind }: Forwarded, objects: readonly Json[]): Match {
  const first = { nft: `insert rule ${place}`, iptables: "-I FORWARD" };
  if (kind === "marked") return first;
  const rules = recordsAt(objects, "rule").filter((rule) => placeOf({ ...rule, name: rule["chain"] }) === place);
  const last = rules.at(-1);
  if (last !== undefined && isFinalDrop(last))
    return { nft: `${first.nft} position ${last["handle"]}`, iptables: `${first.iptables} ${rules.length}` };
  const drops = recordsAt(objects, "chain").some((chain) => placeOf(chain) === place && chain["policy"] === "drop");
  return drops ? { nft: `add rule ${place}`, iptables: "-A FORWARD" } : first;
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
function exception(place: string, forwarded: Forwarded, objects: readonly Json[]): Omit<Conflict, "found"> {
  const [family, table, name] = place.split(" ");
  const chains = recordsAt(objects, "chain");
  if (table === firewalldTable) {
    const devices = [...forwarded.devices, ...(forwarded.kind === "marked" ? channelDevices : [])];
    const hasPolicy = chains.some((chain) => isPolicyChain(chain["name"]));
    const remedy = firewalldCommands(devices, forwarded.fabric, hasPolicy);
    return { remedy, ...(forwarded.fabric.length > 0 && { fix: remedy }) };
  }
  const matches = matchesOf(forwarded);
  const position = positionIn(place, forwarded, objects);
  const all = (command: (match: Match) => string): string => matches.map(command).join(" && ");
  if ((family !== "ip" && family !== "ip6") || table !== "filter" || name !== "FORWARD")
    return { remedy: all(({ nft }) => `nft ${position.nft} ${nft} accept`) };
  const hasUfw = chains.some((chain) => chain["name"] === ufwChain);
  if (hasUfw && forwarded.kind === "between") {
    const remedy = ufwRoutes(forwarded.devices, forwarded.fabric);
    return { remedy, fix: remedy };
  }
  const remedy = all(({ iptables }) => `${family}tables ${position.iptables} ${iptables} -j ACCEPT`);
  const has = (wanted: string): boolean =>
    chains.some((chain) => chain["family"] === family && chain["name"] === wanted);
  const rules = matches.map(({ iptables }) => `${iptables} -j ACCEPT`);
  if (has(ufwChain) || has("ufw6-user-forward")) return { remedy, fix: keptByUfw(family, rules) };
  return {
    remedy,
    ...(has(dockerChain) && { fix: keptByDocker(family, rules, forwarded.kind === "marked" ? "first" : "last") }),
  };
}

/** A part of a command, in the language of each firewall. */
interface Match {
  readonly nft: string;
  readonly iptables: string;
}

/** ufw appends the rules. It can't match untracked packets, so they name the fabric. */
function ufwRoutes([outer, inner]: readonly [string, string], fabric: readonly Prefix[]): string {
  return (fabric.length === 0 ? ["any"] : fabric.map(formatPrefix))
    .flatMap((network) => [
      `in on ${outer} out on ${inner} to ${network}`,
      `in on ${inner} out on ${outer} from ${network}`,
    ])
    .map((route) => `ufw route allow ${route}`)
    .join(" && ");
}

/** A gateway exempts only its own packets from connection tracking. Without its table, the matches accept nothing. */
function matchesOf(forwarded: Forwarded): Match[] {
  if (forwarded.kind === "between")
    return [forwarded.devices, forwarded.devices.toReversed()].map(([from, to]) => ({
      nft: `iifname ${from} oifname ${to} ct state untracked`,
      iptables: `-i ${from} -o ${to} -m conntrack --ctstate UNTRACKED`,
    }));
  const mask = formatMark(forwarded.marks.mask);
  return [{ nft: `meta mark and ${mask} != 0`, iptables: `-m mark ! --mark 0/${mask}` }];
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
