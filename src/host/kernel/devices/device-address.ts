/** Addresses of devices (rtnetlink). */
import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { attribute, concatBytes, u32Attribute } from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import { familyNumber, rawAddress } from "../routing/rtnetlink.ts";
import { requireDevice } from "./device.ts";

const message = { create: 20, remove: 21 } as const;
const field = { address: 1, local: 2, lifetimes: 6, flags: 8 } as const;
const scopes = { link: 253, host: 254 } as const;
/** IFA_F_NOPREFIXROUTE: the kernel adds no route for the address. */
const noPrefixRoute = 0x200;
const noDuplicateDetection = 0x02;
const forever = 0xffffffff;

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

/** Adds an address for servers. The host does not choose it as the source of its own connections. */
export function addServedAddress(socket: NetlinkSocket, device: string, address: IpAddress): void {
  const neverPreferred = attribute(field.lifetimes, new Uint8Array(Uint32Array.of(0, forever, 0, 0).buffer));
  const ofIpv6 = familyOf(address) === 6 ? [neverPreferred, u32Attribute(field.flags, noDuplicateDetection)] : [];
  const payload = concatBytes([...about(socket, device, address, 0), ...ofIpv6]);
  const flags = messageFlags.create | messageFlags.replace;
  socket.request(message.create, flags, payload, `add address ${address} to ${device}`);
}

export function deleteAddress(socket: NetlinkSocket, device: string, address: IpAddress, prefixLength?: number): void {
  const payload = concatBytes(about(socket, device, address, 0, prefixLength));
  socket.request(message.remove, 0, payload, `delete address ${address} of ${device}`);
}

function about(
  socket: NetlinkSocket,
  device: string,
  address: IpAddress,
  scope: number,
  length?: number,
): Uint8Array[] {
  const bytes = rawAddress(address);
  const header = Uint8Array.of(familyNumber[familyOf(address)], length ?? 8 * bytes.length, 0, scope, 0, 0, 0, 0);
  new DataView(header.buffer).setUint32(4, requireDevice(socket, device).index, true);
  return [header, attribute(field.local, bytes), attribute(field.address, bytes)];
}
