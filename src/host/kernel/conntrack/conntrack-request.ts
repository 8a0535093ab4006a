/** Encodes requests to ctnetlink, and filters the rows of a listing. */
import {
  familyOf,
  type IpAddress,
  ipAddressToBytes,
  mappedBytes,
  writeIpAddressWords,
} from "../../../core/flow/address.ts";
import type { Protocol } from "../../../core/flow/flow.ts";
import type { ConntrackRecord, ConntrackTcpState, Tuple } from "../../../core/flow/observe.ts";
import {
  align4,
  attribute,
  be32Attribute,
  concatBytes,
  nestedAttribute,
  nestedFlag,
  pooledBytes,
  u8Attribute,
  u32Attribute,
  viewOf,
} from "../netlink/attributes.ts";
import { conntrackAttribute, ipAttribute, portAttribute, type RowFilter, tupleAttribute } from "./conntrack-codec.ts";
import { hasUnacknowledgedRequest, protocolNumber, rowField, tcpStates, tupleField } from "./conntrack-row.ts";

/** Identifies an entry of the kernel's table by the tuple of its first packet. */
export type ConntrackKey = Pick<ConntrackRecord, "protocol" | "original">;

export interface MaskedMark {
  readonly mark: number;
  readonly mask: number;
}

export interface ConntrackFilter {
  readonly protocol?: Protocol;
  /** Matches either address of the original tuple, and the destination of the reply tuple. */
  readonly localAddress?: IpAddress;
  /** The caller has no use for connections whose handshake is complete. */
  readonly mayOmitAssured?: true;
  /** The caller has no use for entries whose mark differs from `mark` in the bits of `mask`. */
  readonly mayOmitOtherMarks?: MaskedMark;
  /** Likewise for the status. It replaces `mayOmitAssured`. */
  readonly mayOmitOtherStatus?: { readonly status: number; readonly mask: number };
  /** Leaves out ordinary entries, before an object exists for them. */
  readonly notable?: keyof typeof notableRows;
  /** With `beyond-sockets`: the caller needs an untranslated TCP entry after its handshake only if it has this mark. */
  readonly notableMark?: MaskedMark | undefined;
}

/** AF_INET and AF_INET6. */
const familyNumber = { 4: 2, 6: 10 } as const;

/** CTA_FILTER_ORIG_FLAGS, and its flag for the protocol's number. */
const compared = { original: 1, protocol: 1 << 3 } as const;
/** IPS_SEEN_REPLY, IPS_ASSURED and IPS_CONFIRMED */
const [seenReply, assured, confirmed] = [2, 4, 8];
/** CTA_PROTOINFO_TCP and its attributes, and IP_CT_TCP_FLAG_BE_LIBERAL. */
const tcpInfo = { type: 1, state: 1, originalFlags: 4, replyFlags: 5, liberal: 8 } as const;
/** The kernel's default for a connection that was reset (nf_conntrack_tcp_timeout_close). */
const closedSeconds = 10;

/** Lets the kernel leave out what it can. A kernel ignores the conditions that it does not know. */
export function listRequest({
  localAddress,
  protocol,
  mayOmitAssured,
  mayOmitOtherMarks,
  mayOmitOtherStatus = mayOmitAssured && { status: 0, mask: assured },
}: ConntrackFilter): Uint8Array {
  if (localAddress === undefined) return netfilterHeader(0);
  const parts = [netfilterHeader(familyNumber[familyOf(localAddress)])];
  if (protocol !== undefined)
    parts.push(
      nestedAttribute(conntrackAttribute.filter, u32Attribute(compared.original, compared.protocol)),
      nestedAttribute(
        conntrackAttribute.original,
        nestedAttribute(tupleAttribute.protocol, u8Attribute(portAttribute.protocol, protocolNumber[protocol])),
      ),
    );
  if (mayOmitOtherStatus !== undefined)
    parts.push(
      be32Attribute(conntrackAttribute.status, mayOmitOtherStatus.status),
      be32Attribute(conntrackAttribute.statusMask, mayOmitOtherStatus.mask),
    );
  if (mayOmitOtherMarks !== undefined)
    parts.push(
      be32Attribute(conntrackAttribute.mark, mayOmitOtherMarks.mark),
      be32Attribute(conntrackAttribute.markMask, mayOmitOtherMarks.mask),
    );
  return concatBytes(parts);
}

export function setMarkRequest(key: ConntrackKey, mark: number, mask: number): Uint8Array {
  // For each bit that is set outside the mask, the kernel would invert that bit of the entry's mark.
  const bits = (mark & mask) >>> 0;
  return concatBytes([
    keyBytes(key),
    be32Attribute(conntrackAttribute.mark, bits),
    be32Attribute(conntrackAttribute.markMask, mask),
  ]);
}

/** An entry for a connection in progress. */
export interface NewEntry extends Pick<ConntrackRecord, "protocol" | "original" | "reply" | "mark"> {
  readonly timeoutSeconds: number;
  /** Otherwise a UDP entry still waits for a reply. */
  readonly isAnswered?: boolean;
}

/** A TCP entry is established, and accepts any sequence numbers. */
export function createRequest(entry: NewEntry): Uint8Array {
  const { protocol, reply, mark, timeoutSeconds } = entry;
  const liberal = Uint8Array.of(tcpInfo.liberal, tcpInfo.liberal);
  const answered = [be32Attribute(conntrackAttribute.status, seenReply | assured | confirmed)];
  const established = [
    tcpBytes("ESTABLISHED", attribute(tcpInfo.originalFlags, liberal), attribute(tcpInfo.replyFlags, liberal)),
  ];
  return concatBytes([
    keyBytes(entry),
    tupleBytes(conntrackAttribute.reply, protocol, reply),
    be32Attribute(conntrackAttribute.mark, mark),
    be32Attribute(conntrackAttribute.timeout, Math.max(1, timeoutSeconds)),
    ...(protocol === "tcp" || entry.isAnswered ? answered : []),
    ...(protocol === "tcp" ? established : []),
  ]);
}

export function renewRequest(key: ConntrackKey, timeoutSeconds: number): Uint8Array {
  return concatBytes([keyBytes(key), be32Attribute(conntrackAttribute.timeout, timeoutSeconds)]);
}

export function closeRequest(key: ConntrackKey): Uint8Array {
  return concatBytes([keyBytes(key), be32Attribute(conntrackAttribute.timeout, closedSeconds), tcpBytes("CLOSE")]);
}

function tcpBytes(state: ConntrackTcpState, ...more: readonly Uint8Array[]): Uint8Array {
  const info = nestedAttribute(tcpInfo.type, u8Attribute(tcpInfo.state, tcpStates.indexOf(state)), ...more);
  return nestedAttribute(conntrackAttribute.protocolInfo, info);
}

export function deleteRequest(key: ConntrackKey): Uint8Array {
  return keyBytes(key);
}

const establishedState = tcpStates.indexOf("ESTABLISHED");

const notableRows = {
  translated: isTranslatedRow,
  /** Entries that may say more than the socket of their connection does. */
  "beyond-sockets": (rows, start) =>
    rows[start + rowField.tcpState] !== establishedState ||
    hasUnacknowledgedRequest(rows, start) ||
    isMarkedRow(rows, start) ||
    isTranslatedRow(rows, start),
} as const satisfies Record<string, RowFilter>;

function isMarkedRow(rows: Uint8Array, start: number): boolean {
  for (let i = 0; i < 4; i++) if (rows[start + rowField.mark + i] !== 0) return true;
  return false;
}

function isTranslatedRow(rows: Uint8Array, start: number): boolean {
  const original = start + rowField.original;
  const reply = start + rowField.reply;
  return (
    differ(rows, original + tupleField.source, reply + tupleField.destination, mappedBytes) ||
    differ(rows, original + tupleField.destination, reply + tupleField.source, mappedBytes) ||
    differ(rows, original + tupleField.sourcePort, reply + tupleField.destinationPort, 2) ||
    differ(rows, original + tupleField.destinationPort, reply + tupleField.sourcePort, 2)
  );
}

function differ(rows: Uint8Array, one: number, other: number, length: number): boolean {
  for (let i = 0; i < length; i++) if (rows[one + i] !== rows[other + i]) return true;
  return false;
}

export function rowFilter(filter: ConntrackFilter): RowFilter {
  const protocol = filter.protocol === undefined ? undefined : protocolNumber[filter.protocol];
  const address = filter.localAddress === undefined ? undefined : ipAddressToBytes(filter.localAddress);
  const isNotable = filter.notable && notableRows[filter.notable];
  return (rows, start) => {
    if (isNotable?.(rows, start) === false) return false;
    if (protocol !== undefined && rows[start + rowField.protocol] !== protocol) return false;
    if (address === undefined) return true;
    const { original, reply } = rowField;
    return (
      holds(rows, start + original + tupleField.destination, address) ||
      holds(rows, start + original + tupleField.source, address) ||
      holds(rows, start + reply + tupleField.destination, address)
    );
  };
}

function holds(rows: Uint8Array, start: number, address: Uint8Array): boolean {
  // Compares from the end, because addresses of one network differ there.
  for (let i = address.length - 1; i >= 0; i--) if (rows[start + i] !== address[i]) return false;
  return true;
}

export function keyBytes({ protocol, original }: ConntrackKey): Uint8Array {
  return tupleBytes(conntrackAttribute.original, protocol, original, netfilterHeaderBytes);
}

const netfilterHeaderBytes = 4;
/** The attribute of the protocol has three more of eight bytes each. */
const portsBytes = 28;
const words = new Uint32Array(4);

/**
 * Writes in place, because the agent requests the entry of each connection that ends.
 * @param start 4 puts a struct nfgenmsg first
 */
function tupleBytes(direction: number, protocol: Protocol, tuple: Tuple, start = 0): Uint8Array {
  const { source, destination } = tuple;
  const family = familyOf(source);
  const addressBytes = family === 4 ? 4 : mappedBytes;
  const ipBytes = 4 + 2 * (4 + addressBytes);
  const bytes = pooledBytes(start + 4 + ipBytes + portsBytes);
  const view = viewOf(bytes);
  if (start > 0) bytes[0] = familyNumber[family];
  let at = start;
  /** Returns the offset of the value. */
  const begin = (type: number, length: number): number => {
    view.setUint16(at, length, true);
    view.setUint16(at + 2, type, true);
    const value = at + 4;
    at = (type & nestedFlag) === 0 ? at + align4(length) : value;
    return value;
  };
  const writeAddress = (type: number, address: IpAddress): void => {
    const value = begin(type, 4 + addressBytes);
    writeIpAddressWords(address, words);
    for (let i = 0; i < addressBytes; i += 4)
      view.setUint32(value + i, words[(mappedBytes - addressBytes + i) / 4] ?? 0);
  };
  begin(direction | nestedFlag, bytes.length - start);
  begin(tupleAttribute.ip | nestedFlag, ipBytes);
  writeAddress(family === 4 ? ipAttribute.ipv4Source : ipAttribute.ipv6Source, source);
  writeAddress(family === 4 ? ipAttribute.ipv4Destination : ipAttribute.ipv6Destination, destination);
  begin(tupleAttribute.protocol | nestedFlag, portsBytes);
  view.setUint8(begin(portAttribute.protocol, 5), protocolNumber[protocol]);
  view.setUint16(begin(portAttribute.source, 6), tuple.sourcePort);
  view.setUint16(begin(portAttribute.destination, 6), tuple.destinationPort);
  return bytes;
}

/** struct nfgenmsg: family, version 0, resource 0. */
function netfilterHeader(family: number): Uint8Array {
  return Uint8Array.of(family, 0, 0, 0);
}
