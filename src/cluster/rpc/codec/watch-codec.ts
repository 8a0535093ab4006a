/**
 * Converts the messages of WatchCluster. Protobuf reads concatenated messages as one. So the leader encodes each row once, as
 * a message of its own, and joins these fragments for all readers.
 */
import {
  type ClusterChange,
  type ClusterRows,
  type ClusterTable,
  clusterTables,
  countings,
  type TableChange,
} from "../../../core/api/cluster-change.ts";
import type { Result } from "../../../core/api/result.ts";
import { ClusterChange as Message } from "../../gen/baton/v1/watch.ts";
import { connectionsToProto, readConnections } from "./connections-codec.ts";
import { evacuationFromProto, evacuationToProto } from "./evacuation-codec.ts";
import { decode, FieldFault } from "./fields.ts";
import {
  addressFromProto,
  addressToProto,
  floatingFromProto,
  floatingToProto,
  gatewayFromProto,
  gatewayToProto,
  instanceFromProto,
  instanceToProto,
} from "./inventory-codec.ts";
import { remapFromProto, remapToProto } from "./remap-codec.ts";
import { controlStatusFromProto, controlStatusToProto } from "./status-codec.ts";

type RowMessages = { readonly [Name in ClusterTable]: Message[Name][number] };
type MessageTables = { readonly [Name in ClusterTable]: readonly RowMessages[Name][] };

const codecs: {
  readonly [Name in ClusterTable]: {
    write(row: ClusterRows[Name]): RowMessages[Name];
    read(message: RowMessages[Name]): Result<ClusterRows[Name], string>;
  };
} = {
  instances: { write: instanceToProto, read: instanceFromProto },
  gateways: { write: gatewayToProto, read: gatewayFromProto },
  addresses: { write: addressToProto, read: addressFromProto },
  floating: { write: floatingToProto, read: floatingFromProto },
  connections: { write: connectionsToProto, read: (message) => decode(() => readConnections(message)) },
  remaps: { write: remapToProto, read: remapFromProto },
  evacuations: { write: evacuationToProto, read: evacuationFromProto },
};

const empty: Message = Message.create();

export function fragment(fields: Partial<Message>): Uint8Array {
  return Message.encode({ ...empty, ...fields }).finish();
}

export function rowFragment<Name extends ClusterTable>(table: Name, row: ClusterRows[Name]): Uint8Array {
  return fragment({ [table]: [codecs[table].write(row)] });
}

export type FactName = Exclude<keyof ClusterChange, ClusterTable>;

/** The fields of a change that are not tables. */
export function* factFragments({ counting, status, access }: ClusterChange): Generator<[FactName, Uint8Array]> {
  if (counting !== undefined) yield ["counting", fragment({ counting })];
  // With the coordinator's time, the status would differ at every reading.
  const time = status?.time && { ...status.time, nowMs: 0 };
  if (status !== undefined) yield ["status", fragment({ status: controlStatusToProto({ ...status, time }) })];
  if (access === undefined) return;
  const credentials = access.credentials.map((one) => ({ ...one, expiresAtMs: BigInt(one.expiresAtMs) }));
  yield ["access", fragment({ access: { credentials, natsOutdated: [...access.natsOutdated] } })];
}

/** `parts`: all messages of one change. */
export function changeFromProto(parts: readonly Message[]): Result<ClusterChange, string> {
  return decode(() => {
    const tables = clusterTables
      .map((name) => [name, readTable(name, parts)] as const)
      .filter(([, { isWhole, rows, removed }]) => isWhole || rows.length + removed.length > 0);
    return Object.assign(Object.fromEntries(tables), ...parts.map(readFacts));
  });
}

function readTable<Name extends ClusterTable>(name: Name, parts: readonly Message[]): TableChange<ClusterRows[Name]> {
  const read = (message: RowMessages[Name]): ClusterRows[Name] => {
    const row = codecs[name].read(message);
    if (!row.ok) throw new FieldFault(name, "valid rows", row.error);
    return row.value;
  };
  return {
    isWhole: parts.some(({ whole }) => whole.includes(name)),
    rows: parts.flatMap((part: MessageTables) => part[name].map(read)),
    removed: parts.flatMap(({ removed }) => removed.filter(({ table }) => table === name).map(({ key }) => key)),
  };
}

function readFacts({ counting, status, access }: Message): ClusterChange {
  const credentials = access?.credentials.map((one) => ({ ...one, expiresAtMs: Number(one.expiresAtMs) })) ?? [];
  return {
    ...(counting !== undefined && { counting: countings.find((known) => known === counting) ?? "incomplete" }),
    ...(status && { status: controlStatusFromProto(status) }),
    ...(access && { access: { ...access, credentials } }),
  };
}
