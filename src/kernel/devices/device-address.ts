/** Addresses of devices (rtnetlink). */
import type { IpAddress } from "../../flow/address.ts";
import { attribute, concatBytes, u32Attribute } from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import { rawAddress } from "../routing/rtnetlink.ts";
import { requireDevice } from "./device.ts";

const addressCreate = 20;
const field = { address: 1, local: 2, flags: 8 } as const;
const linkScope = 253;
/** IFA_F_NOPREFIXROUTE: the kernel adds no route for the address. */
const noPrefixRoute = 0x200;
const ipv4Family = 2;

/** Adds an IPv4 address without a route to a device, unless the device already has it. */
export function ensureHostAddress(socket: NetlinkSocket, device: string, address: IpAddress): void {
  const { index } = requireDevice(socket, device);
  const header = new Uint8Array(8);
  header.set([ipv4Family, 32, 0, linkScope]);
  new DataView(header.buffer).setUint32(4, index, true);
  const bytes = rawAddress(address);
  const payload = concatBytes([
    header,
    attribute(field.local, bytes),
    attribute(field.address, bytes),
    u32Attribute(field.flags, noPrefixRoute),
  ]);
  const flags = messageFlags.create | messageFlags.replace;
  socket.request(addressCreate, flags, payload, `add address ${address} to ${device}`);
}
