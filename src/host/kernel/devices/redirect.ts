/** A device whose packets arrive at another device of this host, as if they came from its network (tc-mirred). */
import { attribute, concatBytes, nestedAttribute, textAttribute, u8Attribute, viewOf } from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import { accept, drop, jump, load, type Step } from "../netlink/socket-filter.ts";
import { parseLinkAddress } from "../routing/rtnetlink.ts";
import type { Device } from "./device.ts";
import {
  aboutFilter,
  aboutQdisc,
  bpfField,
  bpfOptions,
  ensureQdisc,
  tcField,
  tcMessage,
  words,
} from "./traffic-control.ts";
import { ensureTunnel, type TunnelType } from "./tunnel.ts";

/** Too small for IPv6, so the device sends no packets of its own. */
export const redirectMtu = 1_000;

const field = { ...tcField, selector: 5, actions: 7, mirred: 2, snooping: 23 } as const;
/** TC_U32_TERMINAL, TC_ACT_STOLEN and TCA_INGRESS_REDIR */
const [terminal, stolen, toIngress] = [1, 4, 3];

/** A bridge that snoops sends IGMP reports. */
const silentBridge: TunnelType = { kind: "bridge", data: [u8Attribute(field.snooping, 0)], matches: () => true };

/**
 * Creates the device or changes its target. The target itself stays unchanged.
 * @throws KernelError if the kernel lacks sch_ingress, cls_u32 or act_mirred
 */
export function ensureRedirect(socket: NetlinkSocket, name: string, targetIndex: number): Device {
  const device = ensureTunnel(socket, { name, mtu: redirectMtu }, silentBridge);
  const flags = messageFlags.create | messageFlags.exclusive;
  const qdisc = aboutQdisc(device.index);
  socket.tryRequest(tcMessage.removeQdisc, 0, qdisc, `remove the filters of ${name}`);
  socket.request(tcMessage.createQdisc, flags, qdisc, `add a queueing discipline to ${name}`);
  // A selector without keys matches every packet.
  const selector = attribute(field.selector, words(terminal, 0, 0, 0));
  const filter = concatBytes([
    aboutFilter(device.index, "egress", "u32"),
    nestedAttribute(field.options, selector, nestedAttribute(field.actions, arriveAt(targetIndex))),
  ]);
  socket.request(tcMessage.createFilter, flags, filter, `redirect the packets of ${name}`);
  return device;
}

export interface FrameRedirect {
  /** Above 0. The redirect replaces the one that has this number. */
  readonly handle: number;
  readonly linkAddress: string;
  readonly targetIndex: number;
}

/** Redirects only the frames that the device sends to one link-layer address. @throws KernelError */
export function redirectFrames(socket: NetlinkSocket, { index, name }: Device, wanted: FrameRedirect): void {
  const operation = `redirect packets of ${name} with the kernel modules sch_ingress, cls_bpf and act_mirred`;
  const destination = viewOf(parseLinkAddress(wanted.linkAddress));
  // Two overlapping words cover the six bytes.
  const compare = [0, 2].flatMap((offset): Step<"other">[] => [
    { code: load.wordAt, value: offset },
    { code: jump.equal, value: destination.getUint32(offset), yes: "next", no: "other" },
  ]);
  const actions = nestedAttribute(bpfField.actions, arriveAt(wanted.targetIndex));
  const options = bpfOptions([...compare, accept, { ...drop, label: "other" }], actions);
  ensureQdisc(socket, index, operation);
  const filter = concatBytes([aboutFilter(index, "egress", "bpf", wanted.handle), options]);
  socket.request(tcMessage.createFilter, messageFlags.create, filter, operation);
}

/** The redirect need not exist. */
export function removeFrameRedirect(socket: NetlinkSocket, { index, name }: Device, handle: number): void {
  socket.tryRequest(
    tcMessage.removeFilter,
    0,
    aboutFilter(index, "egress", "bpf", handle),
    `remove a filter of ${name}`,
  );
}

export function arriveAt(targetIndex: number): Uint8Array {
  return nestedAttribute(
    1,
    textAttribute(field.kind, "mirred"),
    nestedAttribute(field.options, attribute(field.mirred, words(0, 0, stolen, 0, 0, toIngress, targetIndex))),
  );
}
