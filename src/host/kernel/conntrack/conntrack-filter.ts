/**
 * A classic BPF program (linux/filter.h) for the netlink socket that receives conntrack events. It drops irrelevant
 * events in the kernel, so that they don't wake up the process. Of the seven or eight events of a short connection,
 * four are relevant.
 *
 * It drops the intermediate steps of a handshake and of a close, which don't change a flow's state in baton, and the
 * removal of an entry whose connection had already ended, unless it has counters. A reset that is the first answer removes
 * its entry at once, and that removal is its only event. Events that are not about TCP or have
 * no TCP state always pass.
 */
import { accept, copyToIndex, drop, jump, load, type Step, socketFilter } from "../netlink/socket-filter.ts";

/**
 * Load addresses that search for a netlink attribute: SKF_AD_OFF + SKF_AD_NLATTR, and the same for nested attributes.
 */
const findAttribute = 0xffff_f00c;
const findNested = 0xffff_f010;

const offsetOf = { subtype: 4, flagsHigh: 7, attributes: 20 } as const;
const deleteSubtype = 2;
const createFlagHigh = 0x04;
const status = 3;
/** In the last of the status's four bytes. */
const seenReply = 2;
const originalCounters = 9;
const protocolInfo = 4;
const protocolInfoTcp = 1;
const protocolInfoTcpState = 1;
const attributeHeaderBytes = 4;
/** enum tcp_conntrack */
const state = { synReceived: 2, closeWait: 5, lastAck: 6, timeWait: 7, close: 8 } as const;

type Label = "accept" | "drop" | "ended" | "reset" | "counted" | "update";

/** The instructions. A label is the target of a jump. */
const program: readonly Step<Label>[] = [
  { code: load.immediate, value: offsetOf.attributes },
  { code: load.indexImmediate, value: protocolInfo },
  { code: load.byteAt, value: findAttribute },
  { code: jump.equal, value: 0, yes: "accept", no: "next" },
  { code: load.indexImmediate, value: protocolInfoTcp },
  { code: load.byteAt, value: findNested },
  { code: jump.equal, value: 0, yes: "accept", no: "next" },
  { code: load.indexImmediate, value: protocolInfoTcpState },
  { code: load.byteAt, value: findNested },
  { code: jump.equal, value: 0, yes: "accept", no: "next" },
  { code: copyToIndex, value: 0 },
  { code: load.byteAt, value: offsetOf.subtype },
  { code: jump.equal, value: deleteSubtype, yes: "ended", no: "next" },
  { code: load.byteAt, value: offsetOf.flagsHigh },
  { code: jump.set, value: createFlagHigh, yes: "accept", no: "update" },
  { label: "update", code: load.byteAtIndex, value: attributeHeaderBytes },
  { code: jump.equal, value: state.synReceived, yes: "drop", no: "next" },
  { code: jump.equal, value: state.closeWait, yes: "drop", no: "next" },
  { code: jump.equal, value: state.lastAck, yes: "drop", no: "accept" },
  { label: "ended", code: load.byteAtIndex, value: attributeHeaderBytes },
  { code: jump.equal, value: state.timeWait, yes: "counted", no: "next" },
  { code: jump.equal, value: state.close, yes: "reset", no: "accept" },
  { label: "reset", code: load.immediate, value: offsetOf.attributes },
  { code: load.indexImmediate, value: status },
  { code: load.byteAt, value: findAttribute },
  { code: jump.equal, value: 0, yes: "accept", no: "next" },
  { code: copyToIndex, value: 0 },
  { code: load.byteAtIndex, value: attributeHeaderBytes + 3 },
  { code: jump.set, value: seenReply, yes: "counted", no: "accept" },
  { label: "counted", code: load.immediate, value: offsetOf.attributes },
  { code: load.indexImmediate, value: originalCounters },
  { code: load.byteAt, value: findAttribute },
  { code: jump.equal, value: 0, yes: "drop", no: "accept" },
  { label: "accept", ...accept },
  { label: "drop", ...drop },
];

export function conntrackEventFilter(): Uint8Array {
  return socketFilter(program);
}
