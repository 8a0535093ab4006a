/**
 * Conntrack entries in compact rows of fixed size, which can be transferred between threads.
 *
 * This file defines the layout of a row. An address is formatted only when it is read.
 */
import { type IpAddress, ipAddressFromBytes, ipv4At, mappedBytes } from "../../../core/flow/address.ts";
import type { Protocol } from "../../../core/flow/flow.ts";
import type { ConntrackRecord, ConntrackTcpState, Tuple } from "../../../core/flow/observe.ts";
import { viewOf } from "../netlink/attributes.ts";

/**
 * Offsets of the fields. 32-bit numbers are little-endian. Ports are in network order, as the kernel sends them. IPv4
 * addresses are stored as mapped IPv6 addresses.
 */
export const rowField = {
  event: 0,
  protocol: 1,
  tcpState: 2,
  /** 1 if the timeout is known. */
  timed: 3,
  status: 4,
  mark: 8,
  id: 12,
  timeoutSeconds: 16,
  original: 20,
  reply: 56,
  /** One byte for each direction: IP_CT_TCP_FLAG_* */
  originalFlags: 92,
  replyFlags: 93,
  /** 1 if a program has caused the event. */
  requested: 94,
  /** 1 if the counters are known. */
  counted: 95,
  /** These have 64 bits in network order. A time is 0 if it is unknown. Counters are packets, then bytes. */
  timeNs: 96,
  originalCounters: 104,
  replyCounters: 120,
  startNs: 136,
} as const;

/** Offsets within `original` and `reply`. */
export const tupleField = { source: 0, destination: 16, sourcePort: 32, destinationPort: 34 } as const;

export const conntrackRowBytes = 144;
export const eventNumber = { new: 0, update: 1, destroy: 2 } as const;
export const protocolNumber = { tcp: 6, udp: 17 } as const satisfies Record<Protocol, number>;
/** Value of `tcpState` in a row without a TCP state. */
export const noTcpState = 0xff;

/** IP_CT_TCP_FLAG_BE_LIBERAL, _DATA_UNACKNOWLEDGED and _MAXACK_SET */
const [liberal, dataUnacknowledged, hasAcknowledged] = [0x08, 0x10, 0x20];
/** IPS_OFFLOAD */
const offloaded = 0x4000;
const events = ["new", "update", "destroy"] as const satisfies readonly (keyof typeof eventNumber)[];
export const tcpStates: readonly ConntrackTcpState[] = [
  "NONE",
  "SYN_SENT",
  "SYN_RECV",
  "ESTABLISHED",
  "FIN_WAIT",
  "CLOSE_WAIT",
  "LAST_ACK",
  "TIME_WAIT",
  "CLOSE",
  "SYN_SENT2",
];

/** Whether data of the end that has opened the connection waits for its acknowledgement. */
export const hasUnacknowledgedRequest = (rows: Uint8Array, start: number): boolean =>
  ((rows[start + rowField.originalFlags] ?? 0) & dataUnacknowledged) !== 0;

/** Rows in the form in which threads exchange them. Transfer `bytes.buffer`. */
export interface PackedConntrackRows {
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly count: number;
  /** Number of messages that could not be decoded and are missing. */
  readonly malformed: number;
}

/**
 * Iterates over the records. Each record is a view that stays valid, and keeps all rows in memory, as long as it is
 * referenced.
 */
export class ConntrackRows implements Iterable<ConntrackRecord> {
  readonly count: number;
  readonly malformed: number;
  /** The same rows, for another thread. After their buffer is transferred, this object must not be read any more. */
  readonly packed: PackedConntrackRows;
  readonly #bytes: Uint8Array;
  readonly #view: DataView;

  constructor(packed: PackedConntrackRows) {
    this.packed = packed;
    this.#bytes = packed.bytes;
    this.#view = viewOf(packed.bytes);
    this.count = packed.count;
    this.malformed = packed.malformed;
  }

  *[Symbol.iterator](): Generator<ConntrackRecord> {
    for (let row = 0; row < this.count; row++) {
      yield new RowRecord(this.#bytes, this.#view, row * conntrackRowBytes);
    }
  }
}

class RowRecord implements ConntrackRecord {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #start: number;

  constructor(bytes: Uint8Array, view: DataView, start: number) {
    this.#bytes = bytes;
    this.#view = view;
    this.#start = start;
  }

  get event(): ConntrackRecord["event"] {
    return events[this.#bytes[this.#start + rowField.event] ?? eventNumber.update] ?? "update";
  }

  get protocol(): Protocol {
    return this.#bytes[this.#start + rowField.protocol] === protocolNumber.udp ? "udp" : "tcp";
  }

  get original(): Tuple {
    return new RowTuple(this.#bytes, this.#view, this.#start + rowField.original);
  }

  get reply(): Tuple {
    return new RowTuple(this.#bytes, this.#view, this.#start + rowField.reply);
  }

  get tcpState(): ConntrackTcpState | undefined {
    const state = tcpStates[this.#bytes[this.#start + rowField.tcpState] ?? noTcpState];
    return state ?? (this.#isListedAsOffloaded() ? "ESTABLISHED" : undefined);
  }

  /** A listing has neither the state nor the timeout of an entry in a flowtable. A FIN or a reset takes the entry out of it. */
  #isListedAsOffloaded(): boolean {
    const isListed = this.event === "update" && this.timeoutSeconds === undefined;
    return (this.status & offloaded) !== 0 && isListed && this.protocol === "tcp";
  }

  /** The kernel does not check the windows of such an entry. */
  get isPickedUp(): boolean {
    return (this.#view.getUint8(this.#start + rowField.originalFlags) & liberal) !== 0;
  }

  /** The kernel sets the flag of an end at its first ACK within the window. A message without flags has none for either end. */
  get lacksLastAck(): boolean {
    const isAnswered = (this.#view.getUint8(this.#start + rowField.replyFlags) & hasAcknowledged) !== 0;
    return (
      isAnswered && (this.#view.getUint8(this.#start + rowField.originalFlags) & (hasAcknowledged | liberal)) === 0
    );
  }

  get status(): number {
    return this.#view.getUint32(this.#start + rowField.status, true);
  }

  get mark(): number {
    return this.#view.getUint32(this.#start + rowField.mark, true);
  }

  get id(): number {
    return this.#view.getUint32(this.#start + rowField.id, true);
  }

  get timeoutSeconds(): number | undefined {
    if (this.#bytes[this.#start + rowField.timed] !== 1) return undefined;
    return this.#view.getUint32(this.#start + rowField.timeoutSeconds, true);
  }

  get atMs(): number | undefined {
    return Math.floor(this.#long(rowField.timeNs) / 1e6) || undefined;
  }

  get startMs(): number | undefined {
    return Math.floor(this.#long(rowField.startNs) / 1e6) || undefined;
  }

  get isRequested(): boolean {
    return this.#bytes[this.#start + rowField.requested] === 1;
  }

  get counters(): ConntrackRecord["counters"] {
    if (this.#bytes[this.#start + rowField.counted] !== 1) return undefined;
    const at = (field: number) => ({ packets: this.#long(field), bytes: this.#long(field + 8) });
    return { original: at(rowField.originalCounters), reply: at(rowField.replyCounters) };
  }

  #long(field: number): number {
    return this.#view.getUint32(this.#start + field) * 2 ** 32 + this.#view.getUint32(this.#start + field + 4);
  }

  get unacknowledged(): ConntrackRecord["unacknowledged"] {
    const waits = (field: number) => (this.#view.getUint8(this.#start + field) & dataUnacknowledged) !== 0;
    if (waits(rowField.originalFlags)) return waits(rowField.replyFlags) ? "both" : "original";
    return waits(rowField.replyFlags) ? "reply" : undefined;
  }
}

class RowTuple implements Tuple {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #start: number;

  constructor(bytes: Uint8Array, view: DataView, start: number) {
    this.#bytes = bytes;
    this.#view = view;
    this.#start = start;
  }

  get source(): IpAddress {
    return this.#address(tupleField.source);
  }

  get destination(): IpAddress {
    return this.#address(tupleField.destination);
  }

  get sourcePort(): number {
    return this.#view.getUint16(this.#start + tupleField.sourcePort);
  }

  get destinationPort(): number {
    return this.#view.getUint16(this.#start + tupleField.destinationPort);
  }

  #address(field: number): IpAddress {
    const start = this.#start + field;
    const view = this.#view;
    if (view.getUint32(start + 8) === 0xffff && (view.getUint32(start) | view.getUint32(start + 4)) === 0)
      return ipv4At(this.#bytes, start + 12);
    return ipAddressFromBytes(this.#bytes.subarray(start, start + mappedBytes));
  }
}
