/** Addresses of devices (rtnetlink). */
import type { IpAddress } from "../../flow/address.ts";
import { attribute, concatBytes, u32Attribute } from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import { rawAddress } from "../routing/rtnetlink.ts";
import { requireDevice } from "./device.ts";

const message = { create: 20, remove: 21 } as const;
const field = { address: 1, local: 2, flags: 8 } as const;
const scopes = { link: 253, host: 254 } as const;
/** IFA_F_NOPREFIXROUTE: the kernel adds no route for the address. */
const noPrefixRoute = 0x200;
const ipv4Family = 2;

/** Adds an IPv4 address without a route to a device, unless the device already has it. */
export function ensureHostAddress(
  socket: NetlinkSocket,
  device: string,
  address: IpAddress,
  scope: keyof typeof scopes = "link",
): void {
  const payload = concatBytes([
    ...about(socket, device, address, scopes[scope]),
    u32Attribute(field.flags, noPrefixRoute),
  ]);
  const flags = messageFlags.create | messageFlags.replace;
  socket.request(message.create, flags, payload, `add address ${address} to ${device}`);
}

export function deleteHostAddress(socket: NetlinkSocket, device: string, address: IpAddress): void {
  socket.request(
    message.remove,
    0,
    concatBytes(about(socket, device, address, 0)),
    `delete address ${address} of ${device}`,
  );
}

function about(socket: NetlinkSocket, device: string, address: IpAddress, scope: number): Uint8Array[] {
  const header = Uint8Array.of(ipv4Family, 32, 0, scope, 0, 0, 0, 0);
  new DataView(header.buffer).setUint32(4, requireDevice(socket, device).index, true);
  const bytes = rawAddress(address);
  return [header, attribute(field.local, bytes), attribute(field.address, bytes)];
}
