/** Reads the DNAT and REDIRECT rules of nftables and iptables-nft. */
import { type AddressFamily, familyOf, type IpAddress } from "../../../core/flow/address.ts";
import type { Protocol } from "../../../core/flow/flow.ts";
import {
  type Attributes,
  concatBytes,
  decodeAttributes,
  textAttribute,
  viewOf,
  walkAttributes,
} from "../netlink/attributes.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { addressFromRaw } from "../routing/rtnetlink.ts";
import { nftHeaderBytes, nftMessage, tableField } from "./nft-message.ts";

/** A rule that passes one port to one address, as those of Docker do. */
export interface PublishedPort {
  readonly protocol: Protocol;
  readonly family: AddressFamily;
  /** Undefined for every address of the host. */
  readonly address: IpAddress | undefined;
  readonly port: number;
  readonly target: IpAddress;
  readonly targetPort: number;
}

export interface NatRule extends Pick<PublishedPort, "protocol" | "address"> {
  /** Undefined for all ports, and for a set or a range. */
  readonly port: number | undefined;
  /** Undefined for a redirect, which leads to the host's own address. */
  readonly target: IpAddress | undefined;
  readonly targetPort: number | undefined;
}

/** What the expressions of a rule have said so far. */
interface Rule {
  readonly addressBytes: number;
  /** The field of the packet that the next comparison is about. */
  loaded?: "address" | "port" | "protocol" | undefined;
  readonly compared: Map<Rule["loaded"], Uint8Array | undefined>;
  readonly registers: Map<number | undefined, Uint8Array | undefined>;
  target?: Uint8Array | undefined;
  targetPort?: Uint8Array | undefined;
  redirects?: true;
}

/** Attributes and constants of linux/netfilter/nf_tables.h and nf_tables_compat.h. */
const field = {
  rule: { expressions: 4 },
  expression: { name: 1, data: 2 },
  data: { value: 1 },
  meta: { key: 2 },
  payload: { base: 2, offset: 3, length: 4 },
  cmp: { operator: 2, data: 3 },
  immediate: { register: 1, data: 2 },
  nat: { type: 1, address: 3, port: 5 },
  xtables: { name: 1, revision: 2, info: 3 },
} as const;
const constant = { equal: 0, dnat: 1, l4proto: 16, tcp: 6, ipv6: 10 } as const;
const protocols: Readonly<Record<number, Protocol>> = { 6: "tcp", 17: "udp" };
/** By base, offset and length. */
const packetFields: Readonly<Record<string, Rule["loaded"]>> = {
  "1,16,4": "address",
  "1,24,16": "address",
  "1,9,1": "protocol",
  "2,2,2": "port",
};
/** Offsets in struct xt_tcp or xt_udp, and in struct nf_nat_range. */
const offset = { destinationPort: 4, natAddress: 4, natPort: 36 } as const;

const readers: Readonly<Record<string, (data: Attributes, rule: Rule) => void>> = {
  meta(data, rule) {
    rule.loaded = data.be32(field.meta.key) === constant.l4proto ? "protocol" : undefined;
  },
  payload(data, rule) {
    rule.loaded = packetFields[String(Object.values(field.payload).map((each) => data.be32(each)))];
  },
  cmp(data, rule) {
    if (data.be32(field.cmp.operator) === constant.equal)
      rule.compared.set(rule.loaded, data.nested(field.cmp.data)?.bytes(field.data.value));
  },
  immediate(data, rule) {
    rule.registers.set(data.be32(field.immediate.register), data.nested(field.immediate.data)?.bytes(field.data.value));
  },
  nat(data, rule) {
    if (data.be32(field.nat.type) !== constant.dnat) return;
    rule.target = rule.registers.get(data.be32(field.nat.address));
    rule.targetPort = rule.registers.get(data.be32(field.nat.port));
  },
  redir(_data, rule) {
    rule.redirects = true;
  },
  match(data, rule) {
    if (["tcp", "udp"].includes(data.text(field.xtables.name) ?? ""))
      rule.compared.set("port", infoAt(data, offset.destinationPort, 2)?.toReversed());
  },
  target(data, rule) {
    if (data.text(field.xtables.name) === "REDIRECT") rule.redirects = true;
    if (data.text(field.xtables.name) !== "DNAT" || data.be32(field.xtables.revision) === 0) return;
    rule.target = infoAt(data, offset.natAddress, rule.addressBytes);
    rule.targetPort = infoAt(data, offset.natPort, 2);
  },
};

/** @param socket of the family netfilter */
export function readPublishedPorts(socket: NetlinkSocket): PublishedPort[] {
  return publishedBy(readNatRules(socket));
}

export function publishedBy(rules: readonly NatRule[]): PublishedPort[] {
  return rules.flatMap(({ port, target, targetPort, ...rest }) =>
    target === undefined || !port
      ? []
      : { ...rest, family: familyOf(target), port, target, targetPort: targetPort || port },
  );
}

/** @param socket of the family netfilter */
export function readNatRules(socket: NetlinkSocket): NatRule[] {
  const tables = socket.dump(nftMessage.getTable, new Uint8Array(nftHeaderBytes), "list the tables of nftables");
  return tables.flatMap(({ payload }) => {
    const name = decodeAttributes(payload.subarray(nftHeaderBytes))?.text(tableField);
    // With many addresses, baton's own tables have tens of thousands of rules.
    return name === undefined || name.startsWith("baton") ? [] : natRulesOf(socket, payload[0] ?? 0, name);
  });
}

function natRulesOf(socket: NetlinkSocket, family: number, table: string): NatRule[] {
  const request = concatBytes([Uint8Array.of(family, 0, 0, 0), textAttribute(tableField, table)]);
  return socket.dump(nftMessage.getRule, request, "list the rules of nftables").flatMap(({ payload }) => {
    const expressions = decodeAttributes(payload.subarray(nftHeaderBytes))?.bytes(field.rule.expressions);
    return (expressions && natRuleOf(expressions, family === constant.ipv6 ? 16 : 4)) ?? [];
  });
}

function natRuleOf(expressions: Uint8Array, addressBytes: number): NatRule | undefined {
  const rule: Rule = { addressBytes, compared: new Map(), registers: new Map() };
  walkAttributes(expressions, 0, expressions.length, (_type, start, end) => {
    const expression = decodeAttributes(expressions.subarray(start, end));
    const [name = "", data] = [expression?.text(field.expression.name), expression?.nested(field.expression.data)];
    if (name !== "cmp") rule.loaded = undefined;
    if (data !== undefined) readers[name]?.(data, rule);
  });
  const [address, target] = [rule.compared.get("address"), rule.target].map((raw) => raw && addressFromRaw(raw));
  const [port, targetPort] = [rule.compared.get("port"), rule.targetPort].map((raw) => raw && viewOf(raw).getUint16(0));
  const protocol = protocols[rule.compared.get("protocol")?.[0] ?? constant.tcp];
  if ((target === undefined && !rule.redirects) || protocol === undefined) return undefined;
  return { protocol, address, port, target, targetPort };
}

function infoAt(data: Attributes, start: number, length: number): Uint8Array | undefined {
  return data.bytes(field.xtables.info)?.subarray(start, start + length);
}
