/** Leaves out connection events that a later event of the same batch makes unnecessary. Of a short connection's four, one stays. */
import { type ConntrackRecord, isEndedConnection } from "./observe.ts";

export interface EventBatch {
  readonly records: readonly ConntrackRecord[];
  /** Those records that end a connection whose beginning was left out, each with that beginning. */
  readonly brief: ReadonlyMap<ConntrackRecord, ConntrackRecord>;
}

/** @param outlasts whether a socket may have outlasted this reset of an open connection, whose events then stay */
export function withoutSuperseded(
  records: Iterable<ConntrackRecord>,
  outlasts?: (reset: ConntrackRecord) => boolean,
): EventBatch {
  const kept: (ConntrackRecord | undefined)[] = [];
  const brief = new Map<ConntrackRecord, ConntrackRecord>();
  /** By the id of an entry: the place of its last event. */
  const places = new Map<number, number>();
  /** For each place: that of the entry's event before. */
  const before: (number | undefined)[] = [];
  for (const record of records) {
    const last = places.get(record.id);
    const isSuperseded =
      last !== undefined &&
      supersedes(record, kept[last], kept[before[last] ?? last]) &&
      !(record.tcpState === "CLOSE" && kept[last]?.tcpState === "ESTABLISHED" && outlasts?.(record));
    const place = isSuperseded ? last : before.push(last) - 1;
    kept[place] = record;
    places.set(record.id, place);
    const first = before[place];
    if (first === undefined || !ends(record, kept[first])) continue;
    brief.set(record, kept[first] as ConntrackRecord);
    kept[first] = undefined;
  }
  return { records: kept.filter((record) => record !== undefined), brief };
}

function ends(later: ConntrackRecord, first: ConntrackRecord | undefined): boolean {
  return isEndedConnection(later) && first !== undefined && isSyn(first) && continues(later, first);
}

const isSyn = (record: ConntrackRecord | undefined): boolean =>
  record?.event === "new" && record.tcpState === "SYN_SENT";

/**
 * After a server's reset, the kernel uses the entry again for the next connection with the same ports, and reports no new one.
 * So ESTABLISHED is the only sign of that connection, and stays unless the event before it, `first`, is its SYN.
 * The FIN of an entry that began in the middle stays too, because it decides what a later reset means.
 */
function supersedes(
  later: ConntrackRecord,
  earlier: ConntrackRecord | undefined,
  first: ConntrackRecord | undefined,
): boolean {
  const isOpen =
    (earlier?.tcpState === "ESTABLISHED" && isSyn(first)) ||
    (earlier?.tcpState === "FIN_WAIT" && earlier.isPickedUp !== true);
  return isOpen && earlier.event === "update" && later.tcpState !== "ESTABLISHED" && continues(later, earlier);
}

function continues(later: ConntrackRecord, earlier: ConntrackRecord): boolean {
  return (
    later.event === "update" &&
    later.tcpState !== undefined &&
    later.mark === earlier.mark &&
    // An id is a hash, so two entries may have the same one.
    later.original.sourcePort === earlier.original.sourcePort
  );
}
