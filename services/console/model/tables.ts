/** What the console's server tells its page: tables of rows, and the patches that keep the page's copy current. */

import type { AuditMessage } from "../../../src/cluster/bus/messages.ts";
import type { DrainEstimate, DrainSample, FlowGroups } from "../../../src/core/api/drain.ts";
import type { Evacuation } from "../../../src/core/api/evacuation.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import type { Closed } from "../../../src/core/api/report.ts";
import type { AddressView, FloatingHostView, GatewayView, InstanceView } from "../../../src/core/api/views.ts";
import type { Duties } from "../../../src/core/status/duties.ts";
import type { Judgement } from "../../../src/core/status/judge.ts";
import type { RecordedMove } from "../../../src/floating/history/moves.ts";
import type { PeerView } from "../../../src/floating/survey.ts";

/** A value after its way through {@link plainText}. */
export type Plain<T> = T extends bigint
  ? number
  : T extends string
    ? string extends T
      ? string
      : keyof T extends keyof string
        ? T
        : string
    : T extends object
      ? { readonly [Key in keyof T]: Plain<T[Key]> }
      : T;

/** JSON in which big integers are numbers. */
export function plainText(value: unknown): string {
  // The copy lacks the client's `toJSON`, which would write strings.
  return JSON.stringify(structuredClone(value), (_key, part: unknown) =>
    typeof part === "bigint" ? Number(part) : part,
  );
}

export function plain<T>(value: T): Plain<T> {
  return JSON.parse(plainText(value)) as Plain<T>;
}

export type RemapRow = Plain<Remap>;
export type AddressRow = Plain<AddressView>;
export type EvacuationRow = Plain<Evacuation>;
export type InstanceRow = Plain<Omit<InstanceView, "addresses">> & {
  /** Present for a peer of a host without a cluster. Only the peer itself knows its connections, and whether it is free. */
  readonly peer?: { readonly roles: readonly PeerView["role"][]; readonly channel?: string };
};

export interface FloatingRow {
  readonly address: string;
  readonly hosts: readonly (Pick<FloatingHostView, "instance" | "holds" | "connectionsLeft"> &
    Partial<Plain<FloatingHostView>> & { readonly stillAddressed?: boolean })[];
}

/** A move of a floating address, as one of its two hosts has seen it. */
export interface MoveRow extends Plain<Omit<RecordedMove, "peer" | "ended" | "interrupted">>, Closed {
  readonly id: string;
  /** Undefined: no peer has reported. */
  readonly source: string | undefined;
  readonly target: string | undefined;
  /** Undefined: this host can't know. */
  readonly survived: number | undefined;
  readonly lost: number;
  /** What this console has seen of the drain. It does not know the target's connections. */
  readonly samples: readonly DrainSample[];
  readonly busy?: FlowGroups;
  readonly estimate?: DrainEstimate;
}

/** Open connections of one address, by the instance that owns them. */
export type Owners = Readonly<Record<string, number>>;

export interface Session {
  readonly source: "cluster" | "pair";
  /** Absent: the cluster does not know who calls. */
  readonly person?: { readonly name: string; readonly role: string };
  readonly mayAct: boolean;
  readonly mayAddHosts: boolean;
}

/** The console's connection to the leader. */
export interface Link {
  /** When the leader last answered; absent if it never has. */
  readonly confirmedAtMs?: number;
  /** Why it does not answer now. */
  readonly fault?: string;
}

/** Facts that exist once. */
export interface Notes {
  readonly session: Session;
  /** The words that may follow `baton` on the command line. */
  readonly commands: readonly string[];
  readonly link: Link;
  /** Null while only the facts of a former leader say that the cluster is healthy. */
  readonly status: Judgement | null;
  /** What the instances without an address do for the cluster, by their names. */
  readonly duties: Readonly<Record<string, Duties>>;
  /** By instance, why a drain or a resume that this console has begun has failed. */
  readonly failedRuns: Readonly<Record<string, string>>;
  /** Why NATS can't be read; empty if it can. */
  readonly eventsFault: string;
  /** Whether the table `connections` is exact. */
  readonly counting: "complete" | "incomplete" | "failed";
  /** Instances, addresses and open remaps have each been read once. */
  readonly isLoaded: boolean;
}

/** The row of each table. */
export interface Rows {
  readonly instances: InstanceRow;
  readonly addresses: AddressRow;
  readonly floating: FloatingRow;
  readonly gateways: Plain<GatewayView>;
  /** By address. */
  readonly connections: Owners;
  /** The open ones, and the newest that have ended while the console ran. */
  readonly remaps: RemapRow;
  readonly moves: MoveRow;
  readonly evacuations: EvacuationRow;
  /** By position in the stream. */
  readonly audit: AuditMessage;
}

export type TableName = keyof Rows;
export type Tables = { readonly [Name in TableName]: ReadonlyMap<string, Rows[Name]> };

/** One event of the stream `/api/events`. The first one has everything. */
export interface Patch {
  /** By the console's clock, as all times of its own. */
  readonly nowMs: number;
  readonly notes: Partial<Notes>;
  /** A row of null was removed. */
  readonly rows: { readonly [Name in TableName]?: readonly (readonly [key: string, row: Rows[Name] | null])[] };
}

export interface Snapshot {
  readonly notes: Partial<Notes>;
  readonly tables: Tables;
}

export const emptySnapshot: Snapshot = {
  notes: {},
  tables: {
    instances: new Map(),
    addresses: new Map(),
    floating: new Map(),
    gateways: new Map(),
    connections: new Map(),
    remaps: new Map(),
    moves: new Map(),
    evacuations: new Map(),
    audit: new Map(),
  },
};

/** Tables and rows without a change keep their identity, so that the page need not compute their views again. */
export function patched({ notes, tables }: Snapshot, patch: Patch): Snapshot {
  const changed = Object.entries(patch.rows).map(([name, rows]) => {
    const table = new Map<string, unknown>(tables[name as TableName]);
    for (const [key, row] of rows)
      if (row === null) table.delete(key);
      else table.set(key, row);
    return [name, table];
  });
  return { notes: { ...notes, ...patch.notes }, tables: { ...tables, ...Object.fromEntries(changed) } };
}

/** A refusal or failure, in the words of the command line. */
export interface Fault {
  readonly message: string;
  readonly next?: string;
  /** Of a refusal by the cluster. */
  readonly code?: string;
}
