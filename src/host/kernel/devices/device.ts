/** Network devices and their addresses: lists them, sets state and MTU, and deletes devices (rtnetlink). */
import type { IpAddress } from "../../../core/flow/address.ts";
import { KernelError } from "../kernel-error.ts";
import {
  type Attributes,
  concatBytes,
  decodeAttributes,
  nestedAttribute,
  textAttribute,
  u32Attribute,
  viewOf,
} from "../netlink/attributes.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { addressFromRaw, formatLinkAddress } from "../routing/rtnetlink.ts";

export interface Device {
  readonly index: number;
  readonly name: string;
  /** "aa:bb:cc:dd:ee:ff", or "" if the device has none. Tunnels such as ipip have an IP address instead. */
  readonly linkAddress: string;
  readonly mtu: number;
  /** "vxlan", "veth" …; "" for hardware. */
  readonly kind: string;
  /** Administratively up. The device may still have no carrier. */
  readonly up: boolean;
  /** Absent for the default group. */
  readonly group?: number;
  /** It is a VRF or a member of one. */
  readonly isInVrf?: true;
}

export interface DeviceAddress {
  readonly device: number;
  readonly address: IpAddress;
  readonly prefixLength: number;
}

export interface NetworkDevice extends Device {
  readonly addresses: readonly { readonly address: IpAddress; readonly prefixLength: number }[];
}

export const deviceMessage = { create: 16, remove: 17, get: 18, set: 19 } as const;
export const deviceField = { address: 1, name: 3, mtu: 4, info: 18, group: 27, infoKind: 1, infoData: 2 } as const;
/** IFLA_INFO_SLAVE_KIND */
const masterKindField = 4;
const addressesGet = 22;
const addressField = { address: 1, local: 2 } as const;
const deviceHeaderBytes = 16;
const addressHeaderBytes = 8;
const upFlag = 1;
const carrierFlag = 0x1_0000;
const linkAddressBytes = 6;
const maxNameBytes = 15;

export function listBareDevices(socket: Pick<NetlinkSocket, "dump">): readonly Device[] {
  const messages = socket.dump(deviceMessage.get, deviceHeader(0), "list links");
  return messages.flatMap(({ payload }) => decodeLink(payload)?.link ?? []);
}

export function findDevice(socket: NetlinkSocket, name: string): Device | undefined {
  return inspectDevice(socket, name)?.link;
}

/** @throws KernelError ENODEV */
export function requireDevice(socket: NetlinkSocket, name: string): Device {
  const link = findDevice(socket, name);
  if (link === undefined) throw new KernelError(`find interface ${name}`, "ENODEV");
  return link;
}

export function listAddresses(socket: NetlinkSocket): readonly DeviceAddress[] {
  const messages = socket.dump(addressesGet, new Uint8Array(addressHeaderBytes), "list addresses");
  return messages.flatMap(({ payload }) => decodeAddress(payload) ?? []);
}

/** All devices with their addresses. */
export function listDevices(socket: NetlinkSocket): readonly NetworkDevice[] {
  const addresses = listAddresses(socket);
  return listBareDevices(socket).map((link) => ({
    ...link,
    addresses: addresses
      .filter(({ device }) => device === link.index)
      .map(({ address, prefixLength }) => ({ address, prefixLength })),
  }));
}

/** False also if the device is down or gone. */
export function hasCarrier(socket: NetlinkSocket, index: number): boolean {
  const outcome = socket.tryRequest(deviceMessage.get, 0, deviceHeader(index), `find interface ${index}`);
  return outcome.ok && outcome.messages.some(({ payload }) => (viewOf(payload).getUint32(8, true) & carrierFlag) !== 0);
}

export function setDeviceUp(socket: NetlinkSocket, name: string, up: boolean): void {
  const { index } = requireDevice(socket, name);
  socket.request(deviceMessage.set, 0, deviceHeader(index, up), `set interface ${name} ${up ? "up" : "down"}`);
}

/** Sets the device's `rp_filter` to 2. That works also in a container, where /proc/sys is read-only. */
export function loosenReversePathFilter(socket: NetlinkSocket, { index, name }: Device): void {
  // IFLA_AF_SPEC, AF_INET, IFLA_INET_CONF, IPV4_DEVCONF_RP_FILTER
  const setting = nestedAttribute(26, nestedAttribute(2, nestedAttribute(1, u32Attribute(8, 2))));
  socket.request(deviceMessage.set, 0, concatBytes([deviceHeader(index), setting]), `set rp_filter of ${name}`);
}

/** Returns false if there is no such device. */
export function deleteDevice(socket: NetlinkSocket, name: string): boolean {
  const link = findDevice(socket, name);
  if (link === undefined) return false;
  const outcome = socket.tryRequest(deviceMessage.remove, 0, deviceHeader(link.index), `delete interface ${name}`);
  if (outcome.ok) return true;
  if (outcome.error.errno === "ENODEV") return false;
  throw outcome.error;
}

export interface InspectedDevice {
  readonly link: Device;
  /** Attributes that are specific to the kind of device. */
  readonly data: Attributes | undefined;
}

export function inspectDevice(socket: NetlinkSocket, name: string): InspectedDevice | undefined {
  assertDeviceName(name);
  const payload = concatBytes([deviceHeader(0), textAttribute(deviceField.name, name)]);
  const outcome = socket.tryRequest(deviceMessage.get, 0, payload, `find interface ${name}`);
  if (outcome.ok) return outcome.messages.map(({ payload }) => decodeLink(payload))[0];
  if (outcome.error.errno === "ENODEV") return undefined;
  throw outcome.error;
}

export function assertDeviceName(name: string): void {
  if (name === "" || name.length > maxNameBytes || !/^[!-.0-~]+$/.test(name) || name === "." || name === "..")
    throw new RangeError(
      `an interface name has 1 to ${maxNameBytes} printable characters without "/": ${JSON.stringify(name)}`,
    );
}

/** struct ifinfomsg */
export function deviceHeader(index: number, up?: boolean): Uint8Array {
  const bytes = new Uint8Array(deviceHeaderBytes);
  const view = viewOf(bytes);
  view.setInt32(4, index, true);
  view.setUint32(8, up === true ? upFlag : 0, true);
  view.setUint32(12, up === undefined ? 0 : upFlag, true);
  return bytes;
}

function decodeLink(payload: Uint8Array): InspectedDevice | undefined {
  if (payload.length < deviceHeaderBytes) return undefined;
  const attributes = decodeAttributes(payload.subarray(deviceHeaderBytes));
  const name = attributes?.text(deviceField.name);
  if (attributes === undefined || name === undefined) return undefined;
  const info = attributes.nested(deviceField.info);
  const view = viewOf(payload);
  const address = attributes.bytes(deviceField.address);
  const group = attributes.u32(deviceField.group) ?? 0;
  const link = {
    index: view.getInt32(4, true),
    name,
    linkAddress: address?.length === linkAddressBytes ? formatLinkAddress(address) : "",
    mtu: attributes.u32(deviceField.mtu) ?? 0,
    kind: info?.text(deviceField.infoKind) ?? "",
    up: (view.getUint32(8, true) & upFlag) !== 0,
    ...(group !== 0 && { group }),
    ...([deviceField.infoKind, masterKindField].some((field) => info?.text(field) === "vrf") && {
      isInVrf: true as const,
    }),
  };
  return { link, data: info?.nested(deviceField.infoData) };
}

/**
 * Decodes struct ifaddrmsg. If the address has a peer, "local" is this end's address. Otherwise IPv6 has only
 * "address".
 */
function decodeAddress(payload: Uint8Array): DeviceAddress | undefined {
  if (payload.length < addressHeaderBytes) return undefined;
  const attributes = decodeAttributes(payload.subarray(addressHeaderBytes));
  const address = addressFromRaw(attributes?.bytes(addressField.local) ?? attributes?.bytes(addressField.address));
  if (address === undefined) return undefined;
  const view = viewOf(payload);
  return { device: view.getUint32(4, true), address, prefixLength: view.getUint8(1) };
}
