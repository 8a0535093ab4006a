/** Link-layer addresses of neighbours: finds them, has the kernel ask for them, and sets permanent ones. */

import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { findDevice, requireDevice } from "../devices/device.ts";
import { attribute, concatBytes, decodeAttributes, u8Attribute, viewOf } from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import {
  addressFromRaw,
  batonProtocol,
  familyNumber,
  formatLinkAddress,
  parseLinkAddress,
  rawAddress,
} from "./rtnetlink.ts";

export interface NeighbourKey {
  readonly device: string;
  readonly address: IpAddress;
}

export interface Neighbour extends NeighbourKey {
  /** "aa:bb:cc:dd:ee:ff"; "" while it is unknown. */
  readonly linkAddress: string;
}

/**
 * "confirmed": reachable or permanent. "doubtful": was valid earlier. "probing": being resolved. "failed": not
 * resolved.
 */
export type NeighbourState = "confirmed" | "doubtful" | "probing" | "failed";

export interface FoundNeighbour extends Neighbour {
  readonly state: NeighbourState;
}

const message = { create: 28, remove: 29, get: 30 } as const;
const field = { address: 1, linkAddress: 2, protocol: 12 } as const;
const state = {
  none: 0,
  incomplete: 1,
  reachable: 2,
  stale: 4,
  delay: 8,
  probe: 0x10,
  failed: 0x20,
  noArp: 0x40,
} as const;
const permanent = 0x80;
/** NTF_USE: treat the entry as if a packet needed it. */
const useFlag = 1;
/** NTF_SELF and AF_BRIDGE: the entry is in the device's own forwarding database. */
const [selfFlag, bridgeFamily] = [2, 7];
const neighbourHeaderBytes = 12;

/** @param index of the device, if the caller knows it. Finding it takes longer than the rest. */
export function findNeighbour(
  socket: NetlinkSocket,
  key: NeighbourKey,
  index = indexOf(socket, key),
): FoundNeighbour | undefined {
  const payload = concatBytes([header(index, key, state.none), attribute(field.address, rawAddress(key.address))]);
  const outcome = socket.tryRequest(message.get, 0, payload, `find neighbour ${key.address}`);
  if (outcome.ok) return outcome.messages.map(({ payload }) => decodeNeighbour(payload, key))[0];
  if (outcome.error.errno === "ENOENT" || outcome.error.errno === "ENODEV") return undefined;
  throw outcome.error;
}

export interface ListedNeighbour extends Omit<Neighbour, "device"> {
  /** Index of the device. */
  readonly device: number;
}

/** The neighbours of all devices, in both families. */
export function listNeighbours(socket: NetlinkSocket): readonly ListedNeighbour[] {
  return socket.dump(message.get, new Uint8Array(neighbourHeaderBytes), "list neighbours").flatMap(({ payload }) => {
    const attributes = decodeAttributes(payload.subarray(neighbourHeaderBytes));
    const address = addressFromRaw(attributes?.bytes(field.address));
    if (address === undefined) return [];
    const linkAddress = formatLinkAddress(attributes?.bytes(field.linkAddress));
    return { device: viewOf(payload).getInt32(4, true), address, linkAddress };
  });
}

/** Makes the kernel ask for the link-layer address again when it next needs it. A permanent entry stays. */
export function forgetNeighbour(socket: NetlinkSocket, key: NeighbourKey): void {
  const payload = concatBytes([
    header(indexOf(socket, key), key, state.none),
    attribute(field.address, rawAddress(key.address)),
  ]);
  const found = socket.tryRequest(message.get, 0, payload, `find neighbour ${key.address}`);
  if (found.ok && found.messages.every((entry) => (viewOf(entry.payload).getUint16(8, true) & permanent) === 0))
    socket.tryRequest(message.remove, 0, payload, `forget neighbour ${key.address}`);
}

/** Whether the kernel has the neighbour's link-layer address. If not, the kernel asks the network for it. */
export function resolveNeighbour(socket: NetlinkSocket, key: NeighbourKey): boolean {
  const isResolved = (): boolean => (findNeighbour(socket, key)?.linkAddress ?? "") !== "";
  if (isResolved()) return true;
  const payload = concatBytes([
    header(indexOf(socket, key), key, state.none, useFlag),
    attribute(field.address, rawAddress(key.address)),
  ]);
  const outcome = socket.tryRequest(message.create, messageFlags.create, payload, `resolve neighbour ${key.address}`);
  return outcome.ok && isResolved();
}

/** Sets a permanent entry, so that the kernel does not ask the network. */
export function replaceNeighbour(socket: NetlinkSocket, neighbour: Neighbour): void {
  const { address, linkAddress } = neighbour;
  const payload = concatBytes([
    header(indexOf(socket, neighbour), neighbour, permanent),
    attribute(field.address, rawAddress(address)),
    attribute(field.linkAddress, parseLinkAddress(linkAddress)),
    u8Attribute(field.protocol, batonProtocol),
  ]);
  socket.request(message.create, messageFlags.create | messageFlags.replace, payload, `set neighbour ${address}`);
}

/** Also deletes a permanent entry. */
export function deleteNeighbour(socket: NetlinkSocket, key: NeighbourKey): void {
  const payload = concatBytes([
    header(indexOf(socket, key), key, state.none),
    attribute(field.address, rawAddress(key.address)),
  ]);
  socket.tryRequest(message.remove, 0, payload, `delete neighbour ${key.address}`);
}

/** Makes a VXLAN device send the frames for a link-layer address to the host with this address. */
export function addRemote(socket: NetlinkSocket, remote: Neighbour): void {
  socket.request(message.create, messageFlags.create, aboutRemote(socket, remote), `add remote ${remote.address}`);
}

/** The unspecified address stands for all remotes of the link-layer address. */
export function deleteRemote(socket: NetlinkSocket, remote: Neighbour): void {
  socket.tryRequest(message.remove, 0, aboutRemote(socket, remote), `delete remote ${remote.address}`);
}

function aboutRemote(socket: NetlinkSocket, remote: Neighbour): Uint8Array {
  return concatBytes([
    header(indexOf(socket, remote), remote, permanent, selfFlag).fill(bridgeFamily, 0, 1),
    attribute(field.address, rawAddress(remote.address)),
    attribute(field.linkAddress, parseLinkAddress(remote.linkAddress)),
  ]);
}

/** Whether the neighbour has this link-layer address. False if the device is missing. */
export function hasNeighbour(socket: NetlinkSocket, neighbour: Neighbour): boolean {
  if (findDevice(socket, neighbour.device) === undefined) return false;
  const found = findNeighbour(socket, neighbour);
  return found?.state === "confirmed" && found.linkAddress === neighbour.linkAddress;
}

function indexOf(socket: NetlinkSocket, { device }: NeighbourKey): number {
  return requireDevice(socket, device).index;
}

/** struct ndmsg */
function header(index: number, key: NeighbourKey, wantedState: number, flags = 0): Uint8Array {
  const bytes = new Uint8Array(neighbourHeaderBytes);
  const view = viewOf(bytes);
  view.setUint8(0, familyNumber[familyOf(key.address)]);
  view.setInt32(4, index, true);
  view.setUint16(8, wantedState, true);
  view.setUint8(10, flags);
  return bytes;
}

function decodeNeighbour(payload: Uint8Array, key: NeighbourKey): FoundNeighbour | undefined {
  if (payload.length < neighbourHeaderBytes) return undefined;
  const attributes = decodeAttributes(payload.subarray(neighbourHeaderBytes));
  const linkAddress = formatLinkAddress(attributes?.bytes(field.linkAddress));
  return { ...key, linkAddress, state: stateOf(viewOf(payload).getUint16(8, true), linkAddress) };
}

function stateOf(bits: number, linkAddress: string): NeighbourState {
  if ((bits & (state.reachable | state.noArp | permanent)) !== 0) return "confirmed";
  if ((bits & (state.stale | state.delay)) !== 0 && linkAddress !== "") return "doubtful";
  if ((bits & (state.incomplete | state.probe)) !== 0) return "probing";
  return "failed";
}
