/** What the requests for tc filters share (linux/pkt_sched.h). */
import { concatBytes, textAttribute } from "../netlink/attributes.ts";

export const tcMessage = { createQdisc: 36, removeQdisc: 37, createFilter: 44, getFilter: 46 } as const;
export const tcField = { kind: 1, options: 2 } as const;
const clsact = { handle: 0xffff0000, parent: 0xfffffff1, ingress: 0xfffffff2, egress: 0xfffffff3 } as const;
/** Priority 1, and ETH_P_ALL in network order. */
const everyProtocol = 0x1_0300;

/** Names the queueing discipline that has a device's filters. Like all requests, it begins with struct tcmsg. */
export function aboutQdisc(deviceIndex: number): Uint8Array {
  return concatBytes([words(0, deviceIndex, clsact.handle, clsact.parent, 0), textAttribute(tcField.kind, "clsact")]);
}

export function aboutFilter(deviceIndex: number, side: "ingress" | "egress", kind: string, handle = 0): Uint8Array {
  return concatBytes([words(0, deviceIndex, handle, clsact[side], everyProtocol), textAttribute(tcField.kind, kind)]);
}

export function words(...values: readonly number[]): Uint8Array {
  return new Uint8Array(Uint32Array.from(values).buffer);
}
