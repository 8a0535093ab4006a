/** A device whose packets arrive at another device of this host, as if they came from its network (tc-mirred). */
import { attribute, concatBytes, nestedAttribute, textAttribute, u8Attribute } from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import type { Device } from "./device.ts";
import { aboutFilter, aboutQdisc, tcField, tcMessage, words } from "./traffic-control.ts";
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
  const redirect = nestedAttribute(
    1,
    textAttribute(field.kind, "mirred"),
    nestedAttribute(field.options, attribute(field.mirred, words(0, 0, stolen, 0, 0, toIngress, targetIndex))),
  );
  // A selector without keys matches every packet.
  const selector = attribute(field.selector, words(terminal, 0, 0, 0));
  const filter = concatBytes([
    aboutFilter(device.index, "egress", "u32"),
    nestedAttribute(field.options, selector, nestedAttribute(field.actions, redirect)),
  ]);
  socket.request(tcMessage.createFilter, flags, filter, `redirect the packets of ${name}`);
  return device;
}
