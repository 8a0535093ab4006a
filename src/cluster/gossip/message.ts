/** Messages between members: in packets over UDP, and in short exchanges over TCP. */
import type { MemberAddress, MemberName, MemberProfile, MemberState } from "./member.ts";

/** Maximum UDP payload, including the envelope and encryption. */
export const packetBytesMax = 1_400;
export const messagesPerPacketMax = 255;
export const loadsPerMessageMax = 32;

/** Members are divided into this many buckets by the hash of their name, to find where two members' views differ. */
export const digestBuckets = 64;

export interface Ping {
  readonly kind: "ping";
  readonly sequence: number;
  /** Name of the intended receiver: the address may have passed to another member. */
  readonly target: MemberName;
}

/** Asks the receiver to ping `target` and to forward its ack, or to send `nack` if no ack arrives in time. */
export interface IndirectPing {
  readonly kind: "indirect-ping";
  readonly sequence: number;
  readonly target: MemberName;
  readonly targetAddress: MemberAddress;
  readonly nack: boolean;
}

export interface Ack {
  readonly kind: "ack";
  readonly sequence: number;
}

export interface Nack {
  readonly kind: "nack";
  readonly sequence: number;
}

export interface Alive {
  readonly kind: "alive";
  readonly incarnation: number;
  readonly profile: MemberProfile;
}

export interface Suspect {
  readonly kind: "suspect";
  readonly incarnation: number;
  readonly name: MemberName;
  readonly from: MemberName;
}

/** If `from` is the member itself, it has left. */
export interface Dead {
  readonly kind: "dead";
  readonly incarnation: number;
  readonly name: MemberName;
  readonly from: MemberName;
}

/** Of two reports, the one with the higher incarnation is newer, then the one with the higher version. */
export interface LoadReport {
  readonly name: MemberName;
  readonly incarnation: number;
  readonly version: number;
  readonly level: number;
}

export interface Loads {
  readonly kind: "loads";
  readonly reports: readonly LoadReport[];
}

export type Rumour = Alive | Suspect | Dead;
export type PacketMessage = Ping | IndirectPing | Ack | Nack | Rumour | Loads;

/** One member in a push/pull. */
export interface SyncEntry {
  readonly profile: MemberProfile;
  readonly incarnation: number;
  readonly state: MemberState;
  /** As in {@link LoadReport}. Version 0 means that no load is known. */
  readonly load: { readonly incarnation: number; readonly version: number; readonly level: number };
}

export interface StreamPing {
  readonly kind: "stream-ping";
  readonly sequence: number;
  readonly target: MemberName;
}

export interface StreamAck {
  readonly kind: "stream-ack";
  readonly sequence: number;
}

/** First of three messages: digests of the caller's view. */
export interface SyncRequest {
  readonly kind: "sync-request";
  readonly digests: readonly number[];
  /** What the caller knows about the callee, if it knows the callee's name. */
  readonly held: { readonly name: MemberName; readonly incarnation: number; readonly state: MemberState } | undefined;
  readonly self: SyncEntry;
}

/** Second message: the buckets that differ, and the members that the callee knows in them. */
export interface SyncReply {
  readonly kind: "sync-reply";
  readonly buckets: readonly number[];
  readonly entries: readonly SyncEntry[];
}

/** Third message: the members that the caller knows in these buckets. There is no answer. */
export interface SyncFinish {
  readonly kind: "sync-finish";
  readonly entries: readonly SyncEntry[];
}

export type StreamMessage = StreamPing | StreamAck | SyncRequest | SyncReply | SyncFinish;
