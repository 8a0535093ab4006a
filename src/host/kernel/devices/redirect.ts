/** A device whose packets arrive at another device of this host, as if they came from its network (tc-mirred). */
import { attribute, concatBytes, nestedAttribute, textAttribute, u8Attribute } from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import type { Device } from "./device.ts";
import { ensureTunnel, type TunnelType } from "./tunnel.ts";

/** Too small for IPv6, so the device sends no packets of its own. */
export const redirectMtu = 1_000;

const message = { createQdisc: 36, removeQdisc: 37, createFilter: 44 } as const;
const field = { kind: 1, options: 2, selector: 5, actions: 7, mirred: 2, snooping: 23 } as const;
const clsact = { handle: 0xffff0000, parent: 0xfffffff1, egress: 0xfffffff3 } as const;
/** Priority 1, and ETH_P_ALL in network order. */
const everyProtocol = 0x1_0300;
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
  // Both requests begin with struct tcmsg.
  const qdisc = concatBytes([
    words(0, device.index, clsact.handle, clsact.parent, 0),
    textAttribute(field.kind, "clsact"),
  ]);
  socket.tryRequest(message.removeQdisc, 0, qdisc, `remove the filters of ${name}`);
  socket.request(message.createQdisc, flags, qdisc, `add a queueing discipline to ${name}`);
  const redirect = nestedAttribute(
    1,
    textAttribute(field.kind, "mirred"),
    nestedAttribute(field.options, attribute(field.mirred, words(0, 0, stolen, 0, 0, toIngress, targetIndex))),
  );
  // A selector without keys matches every packet.
  const selector = attribute(field.selector, words(terminal, 0, 0, 0));
  const filter = concatBytes([
    words(0, device.index, 0, clsact.egress, everyProtocol),
    textAttribute(field.kind, "u32"),
    nestedAttribute(field.options, selector, nestedAttribute(field.actions, redirect)),
  ]);
  socket.request(message.createFilter, flags, filter, `redirect the packets of ${name}`);
  return device;
}

function words(...values: readonly number[]): Uint8Array {
  return new Uint8Array(Uint32Array.from(values).buffer);
}
