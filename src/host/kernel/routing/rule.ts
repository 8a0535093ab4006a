/**
 * Routing rules, which select the routing table for a packet.
 *
 * Only baton's rules are changed or removed (ownership.ts).
 */
import {
  type AddressFamily,
  addressFamilies,
  familyOf,
  formatPrefix,
  type Prefix,
} from "../../../core/flow/address.ts";
import { assertDeviceName } from "../devices/device.ts";
import {
  type Attributes,
  attribute,
  concatBytes,
  decodeAttributes,
  textAttribute,
  u8Attribute,
  u32Attribute,
  viewOf,
} from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import { isCurrent, isOwn, protocolFor } from "./ownership.ts";
import {
  addressFromRaw,
  familyNumber,
  familyOfNumber,
  rawAddress,
  routeTables,
  sourceRouteGroup,
} from "./rtnetlink.ts";

export interface Rule {
  /** IPv4 by default. Ignored if `from` or `to` is set. */
  readonly family?: AddressFamily;
  /** Rules with a lower preference are evaluated first. */
  readonly preference: number;
  readonly mark?: number;
  /** Bits of the packet's mark that are compared; all by default. */
  readonly mask?: number;
  readonly incomingDevice?: string;
  readonly from?: Prefix;
  readonly to?: Prefix;
  readonly table: number;
}

export interface ListedRule extends Rule {
  readonly family: AddressFamily;
  readonly protocol: number;
  /** The rule also selects by something that {@link Rule} does not contain, for example by port or user. */
  readonly selective?: true;
}

const message = { create: 32, remove: 33, get: 34 } as const;
const field = {
  to: 1,
  from: 2,
  incomingDevice: 3,
  preference: 6,
  mark: 10,
  table: 15,
  mask: 16,
  protocol: 21,
} as const;
/** Every rule has this attribute. It selects only if it is not {@link wholeMark}. */
const suppressedPrefix = 14;
/** It does not count if it only hides source routes. */
const suppressedGroup = 13;
/** FRA_GOTO, _TUN_ID, _OIFNAME, _L3MDEV, _UID_RANGE, and from _IP_PROTO on those of newer kernels. */
const selectiveFields = [4, 12, 17, 19, 20, 22, 23, 24, 25, 26, 27, 28, 29, 30];
const invertFlag = 2;
const ruleHeaderBytes = 12;
const lookUpTable = 1;
const wholeMark = 0xffffffff;
export const leadingPreferences = 3;
const freePreferencesMax = 20;

/** Returns false if the same rule already exists. */
export function addRule(socket: NetlinkSocket, rule: Rule): boolean {
  const flags = messageFlags.create | messageFlags.exclusive;
  const outcome = socket.tryRequest(message.create, flags, encodeRule(rule), `add ${describe(rule)}`);
  if (outcome.ok) return true;
  if (outcome.error.errno === "EEXIST") return false;
  throw outcome.error;
}

/** Returns false if baton has no such rule. */
export function deleteRule(socket: NetlinkSocket, rule: Rule, protocol = protocolFor(rule)): boolean {
  const outcome = socket.tryRequest(message.remove, 0, encodeRule(rule, protocol), `delete ${describe(rule)}`);
  if (outcome.ok) return true;
  if (outcome.error.errno === "ENOENT") return false;
  throw outcome.error;
}

/**
 * Makes the kernel separate local addresses from other routes now. It does so at the first rule of a network namespace, and
 * for a moment drops packets that begin connections. The rule itself changes nothing.
 */
export function separateLocalTable(socket: NetlinkSocket): void {
  const rule: Rule = { preference: 32_765, table: 254 };
  if (addRule(socket, rule)) deleteRule(socket, rule);
}

/** Lists all rules that select a table, including those of other programs. */
export function listRules(socket: NetlinkSocket, family: AddressFamily = 4): readonly ListedRule[] {
  return dumpRules(socket, family).flatMap((rule) => rule ?? []);
}

/** Whether every packet is routed by the table local, and else by the table main, as on a host without rules of its own. */
export function hasOnlyUsualRules(socket: NetlinkSocket, family: AddressFamily): boolean {
  const tables = dumpRules(socket, family).map((rule) =>
    (rule?.selective ?? rule?.mark ?? rule?.incomingDevice ?? rule?.from ?? rule?.to) === undefined ? rule?.table : 0,
  );
  const [first, second] = tables;
  // Later rules matter only for addresses to which the table main has no route.
  return tables.length === 0 || (first === routeTables.local && second === routeTables.main);
}

/** A rule that selects no table, but drops packets or skips other rules, is undefined. */
function dumpRules(socket: NetlinkSocket, family: AddressFamily): readonly (ListedRule | undefined)[] {
  const header = new Uint8Array(ruleHeaderBytes);
  header[0] = familyNumber[family];
  const outcome = socket.tryDump(message.get, header, "list rules");
  if (outcome.ok) return outcome.messages.map(({ payload }) => decodeRule(payload));
  // A host may have no IPv6.
  if (outcome.error.errno === "EAFNOSUPPORT") return [];
  throw outcome.error;
}

/** {@link listRules} for both families. */
export function listAllRules(socket: NetlinkSocket): readonly ListedRule[] {
  return addressFamilies.flatMap((family) => listRules(socket, family));
}

/**
 * Gives rules with the preferences 1 to 3 higher ones, as far as they stay before all rules of other programs.
 *
 * The kernel puts a rule without a preference directly before the first one, and wg-quick relies on that for the order of its
 * two rules. Before the preference 1 there is no room: both would get 0, in the wrong order and before all of baton's.
 */
export function placeRules(listed: readonly ListedRule[], wanted: readonly Rule[]): readonly Rule[] {
  const foreign = listed.filter((rule) => rule.preference > 0 && !isOwn(rule));
  return wanted.map((rule) => {
    if (rule.preference === 0 || rule.preference > leadingPreferences) return rule;
    const first = foreign.find(({ family }) => family === ruleFamily(rule))?.preference ?? Number.POSITIVE_INFINITY;
    const free = Math.max(0, Math.min(freePreferencesMax, first - 1 - leadingPreferences));
    return { ...rule, preference: rule.preference + free };
  });
}

/** Returns those of baton's wanted rules that are not among `listed`. */
export function missingRules(listed: readonly ListedRule[], wanted: readonly Rule[]): readonly Rule[] {
  const found = new Set(listed.filter(isOwn).map(ruleKey));
  return wanted.filter((rule) => !found.has(ruleKey(rule)));
}

/**
 * Makes baton's rules of a family equal to `wanted`. New rules are added before old ones are deleted.
 * @param covers the tables whose rules the caller owns
 */
export function reconcileRules(
  socket: NetlinkSocket,
  wanted: readonly Rule[],
  family: AddressFamily = 4,
  covers = (_table: number): boolean => true,
): void {
  const all = listRules(socket, family);
  const listed = all.filter(({ table }) => covers(table));
  const placed = placeRules(all, wanted);
  const wantedKeys = new Set(placed.map(ruleKey));
  for (const rule of missingRules(listed.filter(isCurrent), placed)) addRule(socket, rule);
  for (const rule of listed.toReversed())
    if (isOwn(rule) && !(isCurrent(rule) && wantedKeys.has(ruleKey(rule)))) deleteRule(socket, rule, rule.protocol);
}

function encodeRule(rule: Rule, protocol = protocolFor(rule)): Uint8Array {
  const header = new Uint8Array(ruleHeaderBytes);
  header.set([familyNumber[ruleFamily(rule)], rule.to?.length ?? 0, rule.from?.length ?? 0]);
  header[7] = lookUpTable;
  const attributes = [
    u32Attribute(field.preference, rule.preference),
    u32Attribute(field.table, rule.table),
    u8Attribute(field.protocol, protocol),
  ];
  if (rule.to !== undefined) attributes.push(attribute(field.to, rawAddress(rule.to.address)));
  if (rule.from !== undefined) attributes.push(attribute(field.from, rawAddress(rule.from.address)));
  if (rule.incomingDevice !== undefined) {
    assertDeviceName(rule.incomingDevice);
    attributes.push(textAttribute(field.incomingDevice, rule.incomingDevice));
  }
  if (rule.mark !== undefined)
    attributes.push(u32Attribute(field.mark, rule.mark), u32Attribute(field.mask, rule.mask ?? wholeMark));
  return concatBytes([header, ...attributes]);
}

function decodeRule(payload: Uint8Array): ListedRule | undefined {
  if (payload.length < ruleHeaderBytes) return undefined;
  const attributes = decodeAttributes(payload.subarray(ruleHeaderBytes));
  const family = familyOfNumber(payload[0]);
  const table = attributes?.u32(field.table);
  if (attributes === undefined || family === undefined || table === undefined || payload[7] !== lookUpTable)
    return undefined;
  const to = prefixOf(attributes.bytes(field.to), payload[1]);
  const from = prefixOf(attributes.bytes(field.from), payload[2]);
  const mask = attributes.u32(field.mask);
  // The kernel omits the mark 0.
  const mark = attributes.u32(field.mark) ?? (mask === undefined ? undefined : 0);
  const incomingDevice = attributes.text(field.incomingDevice);
  return {
    family,
    preference: attributes.u32(field.preference) ?? 0,
    ...(mark !== undefined && { mark }),
    ...(mask !== undefined && { mask }),
    ...(incomingDevice !== undefined && { incomingDevice }),
    ...(from !== undefined && { from }),
    ...(to !== undefined && { to }),
    table,
    protocol: attributes.u8(field.protocol) ?? 0,
    ...(isSelective(payload, attributes) && { selective: true as const }),
  };
}

function isSelective(payload: Uint8Array, attributes: Attributes): boolean {
  const typeOfService = payload[3] ?? 0;
  const inverted = (viewOf(payload).getUint32(8, true) & invertFlag) !== 0;
  const suppresses = (attributes.u32(suppressedPrefix) ?? wholeMark) !== wholeMark;
  return (
    typeOfService !== 0 ||
    inverted ||
    suppresses ||
    (attributes.u32(suppressedGroup) ?? sourceRouteGroup) !== sourceRouteGroup ||
    selectiveFields.some((number) => attributes.bytes(number) !== undefined)
  );
}

function prefixOf(bytes: Uint8Array | undefined, length: number | undefined): Prefix | undefined {
  const address = addressFromRaw(bytes);
  return address === undefined || length === undefined ? undefined : { address, length };
}

function ruleFamily(rule: Rule): AddressFamily {
  const prefix = rule.from ?? rule.to;
  return prefix === undefined ? (rule.family ?? 4) : familyOf(prefix.address);
}

function ruleKey(rule: Rule): string {
  const mark = rule.mark === undefined ? "" : `${rule.mark >>> 0}/${(rule.mask ?? wholeMark) >>> 0}`;
  const prefixes = [rule.from, rule.to].map((prefix) => (prefix === undefined ? "" : formatPrefix(prefix)));
  return [ruleFamily(rule), rule.preference, mark, rule.incomingDevice ?? "", ...prefixes, rule.table].join(" ");
}

function describe(rule: Rule): string {
  return `rule ${rule.preference} for table ${rule.table}`;
}
