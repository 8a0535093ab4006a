/** Leaves out connection events that a later event of the same batch makes unnecessary. That halves the work for a short connection. */
import type { ConntrackRecord } from "./observe.ts";

/** The first and the last event of a connection stay, so it is counted and ends as with all events. */
export function withoutSuperseded(records: Iterable<ConntrackRecord>): readonly ConntrackRecord[] {
  const kept: ConntrackRecord[] = [];
  /** By the id of an entry: the place of its last event. */
  const places = new Map<number, number>();
  for (const record of records) {
    const place = places.get(record.id) ?? kept.length;
    const earlier = kept[place];
    if (earlier !== undefined && supersedes(record, earlier)) kept[place] = record;
    else places.set(record.id, kept.push(record) - 1);
  }
  return kept;
}

function supersedes(later: ConntrackRecord, earlier: ConntrackRecord): boolean {
  return (
    earlier.event === "update" &&
    later.event === "update" &&
    (earlier.tcpState === "ESTABLISHED" || earlier.tcpState === "FIN_WAIT") &&
    later.tcpState !== undefined &&
    later.mark === earlier.mark &&
    // An id is a hash, so two entries may have the same one.
    later.original.sourcePort === earlier.original.sourcePort
  );
}
