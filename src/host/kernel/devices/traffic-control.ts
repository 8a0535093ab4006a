/** What the requests for tc filters share (linux/pkt_sched.h). */
import { attribute, concatBytes, nestedAttribute, textAttribute } from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import { type Step, socketFilter } from "../netlink/socket-filter.ts";

export const tcMessage = {
  createQdisc: 36,
  removeQdisc: 37,
  createFilter: 44,
  removeFilter: 45,
  getFilter: 46,
} as const;
export const tcField = { kind: 1, options: 2 } as const;
export const bpfField = { actions: 1, length: 4, program: 5, flags: 8 } as const;
const clsact = { handle: 0xffff0000, parent: 0xfffffff1, ingress: 0xfffffff2, egress: 0xfffffff3 } as const;
/** ETH_P_ALL in network order. */
const everyProtocol = 0x0300;
/** SKF_AD_PROTOCOL and SKF_AD_MARK */
export const metadata = { protocol: 0xffff_f000, mark: 0xffff_f014 } as const;

/** Names the queueing discipline that has a device's filters. Like all requests, it begins with struct tcmsg. */
export function aboutQdisc(deviceIndex: number): Uint8Array {
  return concatBytes([words(0, deviceIndex, clsact.handle, clsact.parent, 0), textAttribute(tcField.kind, "clsact")]);
}

export function aboutFilter(
  deviceIndex: number,
  side: "ingress" | "egress",
  kind: string,
  handle = 0,
  priority = 1,
): Uint8Array {
  return concatBytes([
    words(0, deviceIndex, handle, clsact[side], (priority << 16) | everyProtocol),
    textAttribute(tcField.kind, kind),
  ]);
}

/** Keeps the filters that the device has. */
export function ensureQdisc(socket: NetlinkSocket, deviceIndex: number, operation: string): void {
  const flags = messageFlags.create | messageFlags.exclusive;
  const outcome = socket.tryRequest(tcMessage.createQdisc, flags, aboutQdisc(deviceIndex), operation);
  if (!outcome.ok && outcome.error.errno !== "EEXIST") throw outcome.error;
}

/** Classic BPF needs no capability beyond CAP_NET_ADMIN. */
export function bpfOptions(program: readonly Step<string>[], further: Uint8Array): Uint8Array {
  const length = attribute(bpfField.length, new Uint8Array(Uint16Array.of(program.length).buffer));
  return nestedAttribute(tcField.options, length, attribute(bpfField.program, socketFilter(program)), further);
}

/** Names all filters of one side. */
export function aboutSide(deviceIndex: number, side: "ingress" | "egress"): Uint8Array {
  return words(0, deviceIndex, 0, clsact[side], 0);
}

export function words(...values: readonly number[]): Uint8Array {
  return new Uint8Array(Uint32Array.from(values).buffer);
}
