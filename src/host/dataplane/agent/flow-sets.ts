/** Changes of the kernel's sets of flows, and the form of a flow in such a set. */
import { familyOf, type IpAddress, ipAddressFromBytes, writeIpAddressWords } from "../../../core/flow/address.ts";
import type { FlowKey, FlowState, Protocol } from "../../../core/flow/flow.ts";
import type { LinkId } from "../../../core/node/state.ts";
import { type FollowSet, halfSeconds, type OwnerSet, ownSynSeconds, setName } from "../nft/names.ts";

/** Identifies a flow within a set. */
export type FlowTuple = Pick<FlowKey, "peer" | "peerPort" | "port">;

export interface SetChange<T extends FlowTuple = FlowTuple> {
  /** Both succeed whether or not the set has the flows. */
  readonly action: "add" | "remove";
  readonly set: string;
  /** Of one address family, each at most once. */
  readonly flows: readonly T[];
  /** Absent: the timeout of the set, if it has one. */
  readonly timeoutSeconds?: number;
  /** An earlier end, for flows that rules may renew. A saved firewall does not load if they renew one beyond its timeout. */
  readonly expiresSeconds?: number;
}

type Effect = readonly [action: SetChange["action"], set: FollowSet | OwnerSet, timeoutSeconds?: number];

/** What the holder does with a flow of an owner, by the state that the tracker reports. */
const effects: Readonly<Record<Protocol, Readonly<Record<FlowState, readonly Effect[]>>>> = {
  tcp: {
    "half-open": [["add", "half", halfSeconds]],
    open: [["add", "follow"]],
    closing: [["add", "follow"]],
    closed: [
      ["add", "closing"],
      ["remove", "follow"],
      ["remove", "learnt"],
      ["remove", "half"],
    ],
  },
  udp: {
    "half-open": [],
    open: [["add", "udp"]],
    closing: [],
    closed: [
      ["remove", "udp"],
      ["remove", "udp_learnt"],
    ],
  },
};

export interface ReportedFlow {
  readonly key: FlowKey;
  readonly state: FlowState;
}

/** Brings the holder's sets of a link to the reported states. No flow may occur twice. */
export function followFlows(link: LinkId, flows: readonly ReportedFlow[]): SetChange[] {
  const groups = Map.groupBy(flows, ({ key, state }) => effects[key.protocol][state]);
  return [...groups].flatMap(([wanted, group]) => {
    const keys = group.map(({ key }) => key);
    return wanted.map((effect) => changeOf(effect, link, keys));
  });
}

/** The endpoints of a connection, as a socket of this host has them. */
export interface SocketEnds {
  readonly remote: IpAddress;
  readonly remotePort: number;
  readonly localPort: number;
}

/** Records connections that the holder had when it started to follow. */
export function keepSockets(link: LinkId, sockets: readonly SocketEnds[]): SetChange {
  return changeOf(["add", "own"], link, sockets.map(tupleOf));
}

/**
 * Silences connections of this owner whose clients have opened new ones with the same ports at the holder, for as long as
 * the holder remembers their handshakes.
 */
export function muteSockets(link: LinkId, sockets: readonly SocketEnds[]): SetChange {
  return changeOf(["add", "muted", ownSynSeconds], link, sockets.map(tupleOf));
}

/** Changes the UDP flows that this owner serves. */
export function sentFlows(
  action: SetChange["action"],
  link: LinkId,
  flows: readonly FlowTuple[],
  timeoutSeconds?: number,
): SetChange {
  return changeOf(
    timeoutSeconds === undefined ? [action, "udp_sent"] : [action, "udp_sent", timeoutSeconds],
    link,
    flows,
  );
}

/** Has this owner drop the datagrams of these UDP flows for some seconds. */
export function cutFlows(link: LinkId, flows: readonly FlowTuple[]): SetChange {
  return changeOf(["add", "udp_cut"], link, flows);
}

function changeOf([action, kind, timeoutSeconds]: Effect, link: LinkId, flows: readonly FlowTuple[]): SetChange {
  const set = setName.ofLink(kind, link);
  return { action, set, flows, ...(timeoutSeconds !== undefined && { timeoutSeconds }) };
}

function tupleOf({ remote, remotePort, localPort }: SocketEnds): FlowTuple {
  return { peer: remote, peerPort: remotePort, port: localPort };
}

/** The key of an element is the peer's address, the peer's port and the local port. Each port is padded to four bytes. */
const keyBytes = { 4: 12, 6: 24 } as const;
const portsBytes = 8;
const peerWords = new Uint32Array(4);

export function elementKeyBytes({ peer }: FlowTuple): number {
  return keyBytes[familyOf(peer)];
}

/** Writes the key of a flow's element into `length` bytes that are zero. */
export function writeElementKey({ peer, peerPort, port }: FlowTuple, view: DataView, at: number, length: number): void {
  const addressWords = (length - portsBytes) / 4;
  writeIpAddressWords(peer, peerWords);
  for (let word = 0; word < addressWords; word++)
    view.setUint32(at + 4 * word, peerWords[4 - addressWords + word] ?? 0);
  view.setUint16(at + length - portsBytes, peerPort);
  view.setUint16(at + length - portsBytes / 2, port);
}

/** Decodes the key of an element. Undefined if it has the length of no address family. */
export function flowOfElement(address: IpAddress, protocol: Protocol, key: Uint8Array): FlowKey | undefined {
  if (key.length !== keyBytes[4] && key.length !== keyBytes[6]) return undefined;
  const ports = new DataView(key.buffer, key.byteOffset + key.length - portsBytes);
  const peer = ipAddressFromBytes(key.subarray(0, -portsBytes));
  return { address, protocol, peer, peerPort: ports.getUint16(0), port: ports.getUint16(portsBytes / 2) };
}
