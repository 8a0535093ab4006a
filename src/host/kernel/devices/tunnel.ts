/**
 * Tunnel devices of any kind: creates, changes and checks them (rtnetlink).
 *
 * Each kind describes its own attributes as a {@link TunnelType}: see vxlan.ts and ip-tunnel.ts.
 */

import { KernelError } from "../kernel-error.ts";
import {
  Attributes,
  attribute,
  concatBytes,
  nestedAttribute,
  textAttribute,
  u32Attribute,
} from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import { parseLinkAddress } from "../routing/rtnetlink.ts";
import {
  type Device,
  deleteDevice,
  deviceField,
  deviceHeader,
  deviceMessage,
  inspectDevice,
  requireDevice,
} from "./device.ts";
import { requirePeerMark } from "./peer-mark.ts";

/** What a tunnel has whatever its kind. MTU and link-layer address are changed in place. */
export interface Tunnel {
  readonly name: string;
  /** MTU for the inner packets; by default the kernel derives it from the underlying device. */
  readonly mtu?: number;
  /** "aa:bb:cc:dd:ee:ff"; random by default. Tunnels of IP packets have none. */
  readonly linkAddress?: string;
  /** A new VXLAN device takes no packet until `keepTunnelFilter` has named its peers. */
  readonly isFiltered?: boolean;
}

export interface TunnelType {
  /** Name of the kind in the kernel: "vxlan". */
  readonly kind: string;
  /** Attributes that are specific to the kind. */
  readonly data: readonly Uint8Array[];
  /** Whether an existing device has these attributes. */
  matches(data: Attributes): boolean;
}

/** Attributes of devices whose kind has none. */
const noData = new Attributes(new Uint8Array(0), []);

/**
 * Creates the tunnel or updates an existing one, and brings it up. Only a tunnel with other attributes of its kind is
 * created anew.
 * @throws KernelError EEXIST if a device of another kind has the name
 */
export function ensureTunnel(socket: NetlinkSocket, wanted: Tunnel, type: TunnelType): Device {
  const found = inspectDevice(socket, wanted.name);
  if (found !== undefined && found.link.kind !== type.kind)
    throw new KernelError(
      `create ${type.kind} ${wanted.name}`,
      "EEXIST",
      `an interface of kind "${found.link.kind}" has the name`,
    );
  const same = found !== undefined && type.matches(found.data ?? noData);
  if (found !== undefined && !same) deleteDevice(socket, wanted.name);
  if (same) adjust(socket, found.link, wanted);
  else if (wanted.isFiltered === true && type.kind === "vxlan") createFiltered(socket, wanted, type);
  else create(socket, wanted, type, true);
  return requireDevice(socket, wanted.name);
}

/** Whether the tunnel exists as wanted and is up. */
export function hasTunnel(socket: NetlinkSocket, wanted: Tunnel, type: TunnelType): boolean {
  const found = inspectDevice(socket, wanted.name);
  return found?.link.kind === type.kind && type.matches(found.data ?? noData) && fits(found.link, wanted);
}

/** Sets MTU and state of an existing device, whatever its kind. */
export function adjustTunnel(socket: NetlinkSocket, wanted: Tunnel): void {
  adjust(socket, requireDevice(socket, wanted.name), wanted);
}

function createFiltered(socket: NetlinkSocket, wanted: Tunnel, type: TunnelType): void {
  create(socket, wanted, type, false);
  try {
    adjustTunnel(socket, wanted);
  } catch (error) {
    deleteDevice(socket, wanted.name);
    throw error;
  }
}

function create(socket: NetlinkSocket, wanted: Tunnel, { kind, data }: TunnelType, up: boolean): void {
  const payload = concatBytes([
    deviceHeader(0, up),
    textAttribute(deviceField.name, wanted.name),
    ...changeable(wanted),
    nestedAttribute(
      deviceField.info,
      textAttribute(deviceField.infoKind, kind),
      ...(data.length === 0 ? [] : [nestedAttribute(deviceField.infoData, ...data)]),
    ),
  ]);
  const flags = messageFlags.create | messageFlags.exclusive;
  socket.request(deviceMessage.create, flags, payload, `create ${kind} ${wanted.name}`);
}

function adjust(socket: NetlinkSocket, found: Device, wanted: Tunnel): void {
  if (fits(found, wanted)) return;
  if (wanted.isFiltered === true && found.kind === "vxlan" && !found.up) requirePeerMark(socket, found);
  const payload = concatBytes([deviceHeader(found.index, true), ...changeable(wanted)]);
  socket.request(deviceMessage.set, 0, payload, `change ${found.kind} ${wanted.name}`);
}

function fits(found: Device, wanted: Tunnel): boolean {
  const mtuFits = wanted.mtu === undefined || wanted.mtu === found.mtu;
  const addressFits = wanted.linkAddress === undefined || wanted.linkAddress.toLowerCase() === found.linkAddress;
  return mtuFits && addressFits && found.up;
}

function changeable(wanted: Tunnel): readonly Uint8Array[] {
  const attributes: Uint8Array[] = [];
  if (wanted.mtu !== undefined) attributes.push(u32Attribute(deviceField.mtu, wanted.mtu));
  if (wanted.linkAddress !== undefined)
    attributes.push(attribute(deviceField.address, parseLinkAddress(wanted.linkAddress)));
  return attributes;
}
