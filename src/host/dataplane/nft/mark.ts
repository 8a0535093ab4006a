/**
 * Packet and connection marks.
 *
 * baton changes only the bits of its mask, so that the host can use the others, for example for policy routing. The
 * mask has twelve bits. The upper two contain the role of the packet or connection. In a packet mark, the lower ten
 * contain the link id, which is never 0. In a connection mark, they contain the lowest bits of the generation, so that
 * marks of an earlier remap don't match.
 */
import type { LinkId } from "../../../core/node/state.ts";

/** Twelve contiguous bits. */
export interface MarkLayout {
  readonly mask: number;
  readonly shift: number;
}

export const defaultMarks: MarkLayout = { mask: 0x0fff0000, shift: 16 };
export const defaultMarkMask = defaultMarks.mask;

/** Below the bits of Calico (0xffff0000), Tailscale (0x00ff0000) and kube-proxy (0x0000c000). */
export const lowMarkMask = 0x00003ffc;

const markBits = 12;
const idBits = 10;
const idMask = (1 << idBits) - 1;

export function markLayout(mask: number): MarkLayout | undefined {
  const shift = 31 - Math.clz32(mask & -mask);
  if (mask === 0 || mask >>> shift !== (1 << markBits) - 1) return undefined;
  return { mask, shift };
}

/** Role of a packet on this host. */
export const packetRoles = {
  /** From the holder to the flow's owner. */
  followed: 1,
  /** From the owner through the holder to the client. */
  returned: 2,
  /** At the owner: a packet that enters a tunnel after the host's NAT. The owner's end of a link has no `returned` packets. */
  masqueraded: 2,
  /** At the owner: a packet that enters the channel. */
  egress: 3,
  /** At the holder, whose end has no `egress` packets: it could open a flow at the owner, and meets this host's firewall first. */
  opening: 3,
  /** Echo request of the holder, which checks whether the owner's kernel answers through the channel. */
  probe: 0,
} as const;

/** Whether a connection that the owner has opened is from before the switch (`old`) or after it (`new`). */
const connectionRoles = { old: 1, new: 2 } as const;
/** The role of connection marks that have no generation. */
const translatedRole = 3;

export function packetMark(layout: MarkLayout, role: keyof typeof packetRoles, link: LinkId): number {
  return compose(layout, packetRoles[role], link);
}

/** The values of the bits of a link's id. */
export const idMarkBits: readonly number[] = Array.from({ length: idBits }, (_, index) => 1 << index);

/** The link's id at its place in the mark, without a role. */
export function linkMark(layout: MarkLayout, link: LinkId): number {
  return compose(layout, 0, link);
}

export function idMaskOf(layout: MarkLayout): number {
  return compose(layout, 0, idMask);
}

export function roleMaskOf(layout: MarkLayout): number {
  return (layout.mask & ~idMaskOf(layout)) >>> 0;
}

/**
 * Mark with which the holder sends a probe or a proof. It gets the role `probe` only after routing, because a routing rule for that
 * role would match all packets without a mark too.
 */
export function probingMark(layout: MarkLayout, link: LinkId): number {
  return packetMark(layout, "followed", link);
}

/** Changes the role, and keeps the link's id. */
export function setRole(layout: MarkLayout, role: keyof typeof packetRoles): string {
  return setMark({ ...layout, mask: layout.mask & ~idMaskOf(layout) }, packetMark(layout, role, 0));
}

/** Mark of packets that arrive at the owner through any channel. It has no link id, so it selects no link's route. */
export function arrivedMark(layout: MarkLayout): number {
  return compose(layout, packetRoles.egress, 0);
}

/** Mark of packets that the holder has recognised as its own without connection tracking. */
export function keptMark(layout: MarkLayout): number {
  return compose(layout, packetRoles.returned, 0);
}

/** Mark of packets that a gateway sends back into the fabric, because an instance has sent them to a public address. */
export const hairpinMark = compose(defaultMarks, packetRoles.followed, 0);

/** Mark of packets that take the tunnel to a peer of a floating address. A probe may have the same mark, but only after routing. */
export function detourMark(layout: MarkLayout, peerIndex: number): number {
  return compose(layout, packetRoles.probe, peerIndex + 1);
}

export const reentryDevicesMax = 64;

/** Mark of copies that a tc filter takes from the loopback device. A probe may have the same mark, but never goes there. */
export function reentryMark(layout: MarkLayout, slot: number): number {
  return compose(layout, packetRoles.probe, idMask - slot);
}

/** Mark of replies from a floating address that a host sends for its peer. */
export function relayedReplyMark(layout: MarkLayout): number {
  return compose(layout, packetRoles.followed, 0);
}

/** A single bit. A packet has it only while a rule looks up whether this host holds its floating address. */
export const locatingMark: (layout: MarkLayout) => number = relayedReplyMark;

export function connectionMark(layout: MarkLayout, role: keyof typeof connectionRoles, generation: bigint): number {
  return compose(layout, connectionRoles[role], Number(generation & BigInt(idMask)));
}

/** Connection mark of flows that a relay has passed on. It has no generation, because their entries outlive a remap. */
export function relayedMark(layout: MarkLayout): number {
  return layout.mask;
}

/** Connection mark of entries that the agent has added for connections of IPVS. */
export function adoptedMark(layout: MarkLayout): number {
  return compose(layout, translatedRole, 0);
}

/** Connection mark of translated connections that the agent is resetting. */
export function cutMark(layout: MarkLayout): number {
  return compose(layout, translatedRole, 1);
}

/** Marks of the segments that the agent sends to the ends of such a connection. They select no link's route. */
export function segmentMark(layout: MarkLayout, end: "peer" | "backend"): number {
  return compose(layout, end === "peer" ? packetRoles.egress : packetRoles.followed, 0);
}

/** Sets the bits of baton's mask and keeps the others. */
export function setMark({ mask }: MarkLayout, mark: number): string {
  return `meta mark set meta mark & ${formatMark(~mask)} | ${formatMark(mark)}`;
}

export function hasMark({ mask }: MarkLayout, mark: number): string {
  return `meta mark & ${formatMark(mask)} == ${formatMark(mark)}`;
}

/** Matches the packets of this role on any link. */
export function hasRole(layout: MarkLayout, role: keyof typeof packetRoles): string {
  const links = idMaskOf(layout);
  const ofRole = hasMark({ ...layout, mask: layout.mask & ~links }, compose(layout, packetRoles[role], 0));
  return `${ofRole} meta mark & ${formatMark(links)} != 0`;
}

/** The traffic control class that stands for a mark while other programs may replace it. */
export function classOfMark({ shift }: MarkLayout, mark: number): string {
  return `ba70:${(mark >>> shift).toString(16)}`;
}

/** The class of the copies that a holder sends to an owner (opening-rules.ts). */
export function copyClass(layout: MarkLayout): string {
  return classOfMark(layout, packetMark(layout, "opening", 0));
}

/** Matches followed packets, except for those copies. */
export function isFollowedOriginal(layout: MarkLayout): string {
  return `${hasRole(layout, "followed")} meta priority != ${copyClass(layout)}`;
}

export function formatMark(mark: number): string {
  return `0x${(mark >>> 0).toString(16).padStart(8, "0")}`;
}

function compose(layout: MarkLayout, role: number, id: number): number {
  return (((role << idBits) | (id & idMask)) << layout.shift) >>> 0;
}

/** Returns twelve contiguous bits that are not in use, or undefined if there are none. */
export function freeMask(used: number): number | undefined {
  const shifts = Array.from({ length: 32 - markBits + 1 }, (_, shift) => 32 - markBits - shift);
  return shifts.map((shift) => (((1 << markBits) - 1) << shift) >>> 0).find((mask) => (mask & used) === 0);
}

const number = "(0x[0-9a-f]+|\\d+)";
const changedBits = new RegExp(`mark set (?:meta |ct )?mark (?:&|and) ${number}(?: (?:\\||\\^|or|xor) ${number})?`);
const comparedBits = new RegExp(`mark (?:&|and|\\||or) ${number}`);
const wholeMark = new RegExp(`mark (?:set |[!=]= )?${number}`);

/** Returns the bits of packet and connection marks that a rule uses, from its text as nft lists it. */
export function markBitsOfRule(rule: string): number {
  const changed = changedBits.exec(rule);
  if (changed !== null) return (~Number(changed[1]) | Number(changed[2] ?? 0)) >>> 0;
  return Number((comparedBits.exec(rule) ?? wholeMark.exec(rule))?.[1] ?? 0) >>> 0;
}
