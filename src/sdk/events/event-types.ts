/**
 * The types of events, with comments for the editors of the package's users. The compiler drops comments from the types that it
 * infers from schemas, so each type here is such a type with its fields repeated.
 */
import type {
  AuditMessage as Audit,
  ClusterMessage as Cluster,
  MemberMessage as Member,
} from "../../cluster/bus/messages.ts";
import type {
  ConnectionClosed as Closed,
  ConnectionGap as Gap,
  ConnectionOpened as Opened,
} from "../../core/api/connection-events.ts";
import type { RemapMessage as Remap } from "../../core/api/remap-json.ts";

/** The field `event` tells them apart. */
export type ConnectionEvent = ConnectionOpened | ConnectionClosed | ConnectionGap;

type Connection = {
  /** Events with the same id are repeats: keep the first. */
  id: string;
  /** The same in `opened` and `closed` of one connection. */
  connection: string;
  /** When it happened, by the instance's clock, in RFC 3339. */
  at: string;
  /** The instance that owns the connection. */
  instance: string;
  /** A UDP flow opens with its first answer. */
  protocol: Opened["protocol"];
  /** The public or floating address. */
  address: string;
  /** The port at `address`. */
  port: number;
  /** The IP address of the other end, usually a client. */
  peer: string;
  /** The port at `peer`. */
  peerPort: number;
  /** `in`: the peer began the connection. `out`: the instance did. Absent if unknown. */
  direction?: Opened["direction"];
};

/** A TCP connection has completed its handshake, or a UDP flow has got its first answer. */
export type ConnectionOpened = Opened &
  Connection & {
    /** The agent found the connection open, so it began before `at`. */
    found?: Opened["found"];
  };

/** A connection or flow has ended. */
export type ConnectionClosed = Closed &
  Connection & {
    /** The time since `opened`, without the steps of the instance's clock. */
    durationMs: number;
    /** How it ended. `cut`: by baton. `lost`: with its host. */
    end: Closed["end"];
    /** The id of the remap that kept the connection. */
    remap?: string | undefined;
    /** Bytes from the peer, with IP headers. All counts are absent unless the kernel has counted the whole connection. */
    bytesIn?: number | undefined;
    /** Bytes to the peer, with IP headers. */
    bytesOut?: number | undefined;
    /** Packets from the peer. */
    packetsIn?: number | undefined;
    /** Packets to the peer. */
    packetsOut?: number | undefined;
  };

/** Events of a period may be missing. */
export type ConnectionGap = Gap & {
  /** Events with the same id are repeats: keep the first. */
  id: string;
  /** When the gap was reported, in RFC 3339. */
  at: string;
  /** The instance whose events may be missing. Absent in a gap that the reader has found itself. */
  instance?: string | undefined;
  /** The address whose events may be missing. Absent together with `instance`. */
  address?: string | undefined;
  /** The start of the period in which events may be missing or late, in RFC 3339. */
  from: string;
  /** The end of that period. */
  to: string;
  /** Why events may be missing. docs/reference/events.md explains each cause. */
  cause: Gap["cause"];
  /** The number of missing events, if it is known. */
  count?: number | undefined;
  /** The gap concerns only connections that the host translates, as for containers. */
  translatedOnly?: Gap["translatedOnly"];
};

/** The state of a remap after a change. The newest message of a remap is valid. */
export type RemapMessage = Remap & {
  /** The same in all messages of one remap. */
  id: string;
  /** The public address that moves. */
  address: string;
  /** The instance that the address leaves. */
  source: string;
  /** The source's private address. */
  sourcePrivate: string;
  /** The instance that gets the address. */
  target: string;
  /** The target's private address. */
  targetPrivate: string;
  /** Orders the remaps of one address. */
  generation: number;
  /** How far the remap is. docs/reference/remap-behaviour.md explains the phases. */
  phase: Remap["phase"];
  /** Present once the remap has ended. */
  outcome?: Remap["outcome"];
  /** Who has requested it. */
  requestedBy: string;
  /** When each phase was entered, in RFC 3339. */
  phaseAt: Remap["phaseAt"];
  /** When the target took the address over by itself, before the phases. */
  takenOverAt?: string | undefined;
  /** The options of the remap. */
  policy: Remap["policy"];
  /** How packets of old connections reach the source. Absent until a channel is chosen. */
  channel?: Remap["channel"];
  /** Counts of the connections at the switch, and of what has become of them. */
  flows: Remap["flows"];
  /** The traffic of old connections that went through the channel. */
  followed: Remap["followed"];
  /** How long the switch took. */
  switchMs?: number | undefined;
  /** What the remap needs before it goes on. */
  waitingFor: Remap["waitingFor"];
  /** Present while the old connections of a drain don't work. */
  stall?: Remap["stall"];
  /** Why the remap was aborted, or what blocks it now. */
  error?: Remap["error"];
  /** The result of the offline hook. */
  offline?: Remap["offline"];
  /** Notes for the operator. */
  remarks?: Remap["remarks"];
  /** When the drain will probably end. */
  estimate?: Remap["estimate"];
  /** What the target has seen of new clients. Absent if unknown. */
  clients?: Remap["clients"];
  /** What may harm clients. */
  warnings?: Remap["warnings"];
  /** The latest result of each check. */
  checks?: Remap["checks"];
  /** Present while a ramp is under way. */
  rampToPercent?: number | undefined;
  /** How each instance has answered new clients. Present for a remap with a share. */
  sides?: Remap["sides"];
  /** The remaining flows, in groups. */
  busy?: Remap["busy"];
  /** The remaps of the other addresses of the address's group. */
  companions?: Remap["companions"];
  /** Why the coordinators started the remap. */
  failover?: string | undefined;
  /** Why the address went back to the source, which is therefore not free. */
  returned?: string | undefined;
  /** Nobody has counted the source's connections. */
  flowsUnknown?: Remap["flowsUnknown"];
};

/** An operator's action that took effect, or a refused call. Further fields say what it was about. */
export type AuditMessage = Audit & {
  /** For example remap-create, address-add or shard-move. */
  action: string;
  /** When it took effect, in RFC 3339. */
  at: string;
  /** Who requested it. */
  by: string;
  /** Messages with the same record are the same action. */
  record?: string | undefined;
};

/** A member of the gossip. */
export type MemberMessage = Member & {
  /** The endpoint of its gRPC calls, or its gossip address if it has none. */
  address: string;
  /** As the gossip sees it. */
  state: Member["state"];
  /** From 0 (idle) to 1. */
  load: number;
  /** The member has reported no load yet, and `load` is 0. */
  loadUnknown?: boolean | undefined;
  /** Present if an agent hosts shards. */
  hosting?: Member["hosting"];
  /** Its gossip address. */
  gossip: string;
  /** Orders the reports about this member. */
  incarnation: number;
};

/** A change of members, shards, buckets, floating addresses or stalls. schemas/cluster.schema.json has the fields of each. */
export type ClusterMessage = Cluster & {
  /** When it happened, in RFC 3339. */
  at: string;
};
