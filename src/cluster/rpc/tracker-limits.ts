/** Limits that TrackerService and its clients enforce. */

/** Keys of one look-up. */
export const lookupKeysMax = 10_000;
/**
 * Flows in one message of a stream. They take about 2 ms to process at either end, so other callers do not wait long.
 */
export const flowsPerPage = 250;
/** Packed flows take less time each. */
export const packedFlowsPerPage = 1_000;
/** Changes that a watcher may leave unread before its watch is ended. */
export const unreadChangesMax = 100_000;
/** Entries in the answer to one count. */
export const countsMax = 1_000_000;
/**
 * After this many changes of other flows, a watcher gets its new position, so that the position stays within the change
 * log.
 */
export const unreportedChangesMax = 2_000;
/** Approximate size in bytes of one message of a shard transfer. */
export const transferPartBytes = 262_144;
/** Shards that one tracker sends to others at a time. Further requests are refused and can be repeated later. */
export const transfersMax = 4;
/** Rows of one shard in a transfer. */
export const transferRowsMax = 16_000_000;
/** Largest row in bytes. A row holds a message or a page of a checkpoint. */
export const rowBytesMax = 4_194_304;
