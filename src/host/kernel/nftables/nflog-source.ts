/**
 * The event source for packets that nftables logs to nflog groups: subscribes to them and decodes them
 * (linux/netfilter/nfnetlink_log.h).
 */
import { readFileSync } from "node:fs";
import { KernelError } from "../kernel-error.ts";
import {
  attribute,
  be16Attribute,
  be32Attribute,
  concatBytes,
  decodeAttributes,
  decodeMessages,
  u8Attribute,
  viewOf,
} from "../netlink/attributes.ts";
import type { EventSource } from "../netlink/event-reader.ts";
import { NetlinkSocket, netlinkFamily } from "../netlink/netlink.ts";

export interface NflogOptions {
  readonly groups: readonly number[];
  /** Number of bytes that are copied of each packet, from its network header on. */
  readonly snapBytes: number;
  /** Maximum number of packets that the kernel gathers in one datagram. */
  readonly gatherPackets: number;
  /** Maximum time for which the kernel gathers packets, in steps of 10 ms. */
  readonly gatherMs: number;
  /** Size of the socket's receive buffer, in which the kernel queues packets until they are read. */
  readonly receiveBufferBytes: number;
}

export interface LoggedPacket {
  readonly group: number;
  /** The packet from its network header on, truncated at `snapBytes`. */
  readonly payload: Uint8Array;
  /** Prefix of the nftables log statement, or "". */
  readonly prefix: string;
  /** 0 if the packet had none. */
  readonly mark: number;
  /** Index of the input device; 0 for packets that this host sends. */
  readonly inputDevice: number;
  /** Link-layer source, "aa:bb:cc:dd:ee:ff"; absent if the device has none. */
  readonly sourceLinkAddress?: string;
  /** Number of the packet in its group. A gap means that packets were lost. */
  readonly sequence: number;
}

const noopType = 1;
const subsystem = 4;
const packetType = (subsystem << 8) | 0;
const configureType = (subsystem << 8) | 1;
const genericHeaderBytes = 4;
const command = { bind: 1 } as const;
const copyPacketMode = 2;
const sequenceFlag = 1;
const configure = { command: 1, mode: 2, bufferBytes: 3, timeout: 4, threshold: 5, flags: 6 } as const;
const field = { mark: 2, inputDevice: 4, linkAddress: 8, payload: 9, prefix: 10, sequence: 12 } as const;
/** Size of the kernel's buffer for gathered packets, which is the maximum. */
const gatherBytes = 128 * 1024;
const ethernetAddressBytes = 6;
const boundGroupsPath = "/proc/net/netfilter/nfnetlink_log";

export function openEventSource(options: NflogOptions): EventSource<readonly LoggedPacket[]> {
  const socket = new NetlinkSocket(netlinkFamily.netfilter);
  try {
    socket.setReceiveBuffer(options.receiveBufferBytes);
    for (const group of options.groups) subscribe(socket, group, options);
  } catch (error) {
    socket[Symbol.dispose]();
    throw error;
  }
  let packets: LoggedPacket[] = [];
  return {
    socket,
    add(datagram) {
      packets.push(...decodeLoggedPackets(datagram.slice()));
    },
    take() {
      const taken = packets;
      packets = [];
      return taken;
    },
    [Symbol.dispose]: () => socket[Symbol.dispose](),
  };
}

/** Decodes the packets of one datagram, and skips malformed and other messages. Payloads are views of the datagram. */
export function decodeLoggedPackets(datagram: Uint8Array): readonly LoggedPacket[] {
  const packets: LoggedPacket[] = [];
  for (const { type, payload } of decodeMessages(datagram) ?? []) {
    if (type !== packetType || payload.length < genericHeaderBytes) continue;
    const attributes = decodeAttributes(payload.subarray(genericHeaderBytes));
    if (attributes === undefined) continue;
    const sourceLinkAddress = linkAddressOf(attributes.bytes(field.linkAddress));
    packets.push({
      group: viewOf(payload).getUint16(2),
      payload: attributes.bytes(field.payload) ?? new Uint8Array(0),
      prefix: attributes.text(field.prefix) ?? "",
      mark: attributes.be32(field.mark) ?? 0,
      inputDevice: attributes.be32(field.inputDevice) ?? 0,
      ...(sourceLinkAddress !== undefined && { sourceLinkAddress }),
      sequence: attributes.be32(field.sequence) ?? 0,
    });
  }
  return packets;
}

function subscribe(socket: NetlinkSocket, group: number, options: NflogOptions): void {
  const refusal =
    bindGroup(socket, group) ??
    configureGroup(socket, group, [
      attribute(configure.mode, copyMode(options.snapBytes)),
      be32Attribute(configure.bufferBytes, gatherBytes),
      be32Attribute(configure.timeout, Math.ceil(options.gatherMs / 10)),
      be32Attribute(configure.threshold, options.gatherPackets),
      be16Attribute(configure.flags, sequenceFlag),
    ]);
  if (refusal !== undefined) throw refusal;
}

/** Binds the group until the socket closes. Returns the refusal: EBUSY if another socket has the group. */
export function bindGroup(socket: NetlinkSocket, group: number): KernelError | undefined {
  return configureGroup(socket, group, [u8Attribute(configure.command, command.bind)]);
}

function configureGroup(
  socket: NetlinkSocket,
  group: number,
  attributes: readonly Uint8Array[],
): KernelError | undefined {
  const operation = `subscribe to nflog group ${group}`;
  const header = Uint8Array.of(0, 0, group >> 8, group & 0xff);
  const outcome = socket.tryRequest(configureType, 0, concatBytes([header, ...attributes]), operation);
  if (outcome.ok) return undefined;
  // EPERM has two causes. Without the privilege, the kernel also refuses a message that does nothing.
  const isBusy = outcome.error.errno === "EPERM" && socket.tryRequest(noopType, 0, header, operation).ok;
  return isBusy ? new KernelError(operation, "EBUSY") : outcome.error;
}

/** The netlink port of each group's socket. Only root sees any. */
export function boundGroups(): ReadonlyMap<number, number> {
  try {
    const rows = readFileSync(boundGroupsPath, "utf8").matchAll(/^ *(\d+) +(-?\d+)/gm);
    return new Map(Array.from(rows, ([, group, port]) => [Number(group), Number(port)]));
  } catch {
    return new Map();
  }
}

/** struct nfulnl_msg_config_mode */
function copyMode(snapBytes: number): Uint8Array {
  const bytes = new Uint8Array(6);
  viewOf(bytes).setUint32(0, snapBytes);
  bytes[4] = copyPacketMode;
  return bytes;
}

/** Decodes struct nfulnl_msg_packet_hw: length, padding, and up to 8 bytes of address. */
function linkAddressOf(bytes: Uint8Array | undefined): string | undefined {
  if (bytes === undefined || bytes.length < 4 + ethernetAddressBytes) return undefined;
  if (viewOf(bytes).getUint16(0) !== ethernetAddressBytes) return undefined;
  return Array.from(bytes.subarray(4, 4 + ethernetAddressBytes), (byte) => byte.toString(16).padStart(2, "0")).join(
    ":",
  );
}
