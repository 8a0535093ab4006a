/** Encodes flows as columns of equal length. This is the inner loop of the event stream, in both directions. */

import { type IpAddress, mappedBytes, writeIpAddressWords } from "../../../core/flow/address.ts";
import { rowsPerMessageMax } from "../../../core/flow/events.ts";
import type { FlowDirection, FlowRow, FlowState, Protocol } from "../../../core/flow/flow.ts";
import {
  directionBits,
  generationAt,
  kindAt,
  kindOf,
  openedAtAt,
  portsAt,
  rowWords,
  writeTime,
} from "../../../core/flow/flow-words.ts";
import { PackedRows } from "../../../core/flow/packed-rows.ts";
import {
  FlowDirection as DirectionNumber,
  type FlowColumns,
  Protocol as ProtocolNumber,
  FlowState as StateNumber,
} from "../../gen/baton/v1/flow.ts";
import { FieldFault } from "./fields.ts";

export type Columns = FlowColumns;

export const protocolNumbers: Record<Protocol, ProtocolNumber> = { tcp: ProtocolNumber.TCP, udp: ProtocolNumber.UDP };

export const stateNumbers: Record<FlowState, StateNumber> = {
  "half-open": StateNumber.HALF_OPEN,
  open: StateNumber.OPEN,
  closing: StateNumber.CLOSING,
  closed: StateNumber.CLOSED,
};

const directionNumbers: Record<FlowDirection, DirectionNumber> = { in: DirectionNumber.IN, out: DirectionNumber.OUT };

export function directionNumber(direction: FlowDirection | undefined): DirectionNumber {
  return direction === undefined ? DirectionNumber.UNSPECIFIED : directionNumbers[direction];
}

/** An unknown number stands for an unknown direction. */
export const directionsByNumber = byNumber(directionNumbers);
export const protocolsByNumber = byNumber(protocolNumbers);
export const statesByNumber = byNumber(stateNumbers);

const portsBytes = 4;
const wordsPerAddress = mappedBytes / 4;
const uint32Max = 0xffff_ffff;
/** 9999-12-31. Later times are invalid. */
const timeMsMax = 253_402_300_799_999;

/** Assigns each address its index in FlowEventBatch.addresses, in the order of first use. */
export class AddressIndex {
  readonly addresses: IpAddress[] = [];
  readonly #places = new Map<IpAddress, number>();

  of(address: IpAddress): number {
    const known = this.#places.get(address);
    if (known !== undefined) return known;
    this.#places.set(address, this.addresses.length);
    return this.addresses.push(address) - 1;
  }
}

/**
 * The base is the opening time of the youngest row. Rows that are more than 2³² ms (49 days) older need a further
 * column, because the id of a connection contains its exact time.
 */
export function columnsFromRows(rows: readonly FlowRow[], index: AddressIndex): { flows: Columns; baseMs: number } {
  const n = rows.length;
  const baseMs = rows.reduce((latest, { openedAtMs }) => Math.max(latest, openedAtMs), 0);
  const restMs = ({ openedAtMs }: FlowRow): number => Math.max(0, baseMs - openedAtMs - uint32Max);
  const flows: Columns = {
    addressIndex: new Array<number>(n),
    protocol: Buffer.allocUnsafe(n),
    peer: Buffer.allocUnsafe(mappedBytes * n),
    ports: Buffer.allocUnsafe(portsBytes * n),
    state: Buffer.allocUnsafe(n),
    direction: Buffer.allocUnsafe(rows.some(({ direction }) => direction !== undefined) ? n : 0),
    openedBeforeMs: new Array<number>(n),
    generation: new Array<number>(n),
    openedEarlierMs: rows.some((row) => restMs(row) > 0) ? rows.map((row) => BigInt(restMs(row))) : [],
  };
  const peerWords = new Uint32Array(wordsPerAddress);
  rows.forEach(({ key, state, openedAtMs, generation, direction }, row) => {
    flows.addressIndex[row] = index.of(key.address);
    flows.protocol[row] = protocolNumbers[key.protocol];
    writeIpAddressWords(key.peer, peerWords);
    for (let word = 0; word < wordsPerAddress; word++)
      flows.peer.writeUInt32BE(peerWords[word] ?? 0, mappedBytes * row + 4 * word);
    flows.ports.writeUInt16BE(key.peerPort, portsBytes * row);
    flows.ports.writeUInt16BE(key.port, portsBytes * row + 2);
    flows.state[row] = stateNumbers[state];
    if (flows.direction.length > 0) flows.direction[row] = directionNumber(direction);
    flows.openedBeforeMs[row] = Math.min(uint32Max, baseMs - openedAtMs);
    flows.generation[row] = Number(generation & BigInt(uint32Max));
  });
  return { flows, baseMs };
}

export function rowsFromColumns(
  field: string,
  columns: Columns | undefined,
  base: bigint,
  addresses: readonly IpAddress[],
): PackedRows {
  if (columns === undefined) return PackedRows.of([]);
  const n = checkedLength(field, columns);
  if (base < 0n || base > BigInt(timeMsMax)) throw new FieldFault("base_ms", `0 to ${timeMsMax}`, base);
  const baseMs = Number(base);
  const words = new Uint32Array(rowWords * n);
  const peers = viewOf(columns.peer);
  const ports = viewOf(columns.ports);
  for (let row = 0; row < n; row++) {
    const place = columns.addressIndex[row] ?? -1;
    const protocol = protocolsByNumber[columns.protocol[row] ?? 0];
    const state = statesByNumber[columns.state[row] ?? 0];
    if (place < 0 || place >= addresses.length)
      throw new FieldFault(`${field}.address_index[${row}]`, "an index of an address", place);
    if (protocol === undefined) throw new FieldFault(`${field}.protocol[${row}]`, "6 or 17", columns.protocol[row]);
    if (state === undefined) throw new FieldFault(`${field}.state[${row}]`, "1 to 4", columns.state[row]);
    const at = rowWords * row;
    for (let word = 0; word < wordsPerAddress; word++) words[at + word] = peers.getUint32(mappedBytes * row + 4 * word);
    words[at + portsAt] = ports.getUint32(portsBytes * row);
    words[at + kindAt] = kindOf(protocol, state) | directionBits(directionsByNumber[columns.direction[row] ?? 0]);
    const ageMs = (columns.openedBeforeMs[row] ?? 0) + Number(columns.openedEarlierMs[row] ?? 0);
    writeTime(words, at + openedAtAt, Math.max(0, baseMs - ageMs));
    words[at + generationAt + 1] = columns.generation[row] ?? 0;
  }
  return new PackedRows(addresses, columns.addressIndex, words);
}

/** Replaces the methods of Buffer, which take several times as long. */
export function viewOf({ buffer, byteOffset, byteLength }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, byteLength);
}

function checkedLength(field: string, columns: Columns): number {
  const n = columns.addressIndex.length;
  if (n > rowsPerMessageMax) throw new FieldFault(field, `at most ${rowsPerMessageMax} rows`, `${n} rows`);
  checkLengths(field, n, [
    ["protocol", columns.protocol.length, 1],
    ["peer", columns.peer.length, mappedBytes],
    ["ports", columns.ports.length, portsBytes],
    ["state", columns.state.length, 1],
    ["direction", columns.direction.length || n, 1],
    ["opened_before_ms", columns.openedBeforeMs.length, 1],
    ["opened_earlier_ms", columns.openedEarlierMs.length || n, 1],
    ["generation", columns.generation.length, 1],
  ]);
  return n;
}

/** Throws a {@link FieldFault} if a column does not have the right length for `n` rows. */
export function checkLengths(
  field: string,
  n: number,
  lengths: readonly (readonly [name: string, found: number, perRow: number])[],
): void {
  for (const [name, found, perRow] of lengths)
    if (found !== perRow * n) throw new FieldFault(`${field}.${name}`, `a length of ${perRow * n}`, found);
}

function byNumber<Word extends string>(numbers: Readonly<Record<Word, number>>): readonly (Word | undefined)[] {
  const words: (Word | undefined)[] = [];
  for (const word in numbers) words[numbers[word]] = word;
  return words;
}
