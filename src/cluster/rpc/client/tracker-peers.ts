/**
 * Calls other trackers over gRPC for the status of their copies and the rows of a shard. Keeps one connection to each
 * tracker.
 */

import type { Assignment } from "../../../core/placement/assignment.ts";
import type { PeerReport, Peers, ShardRow } from "../../../core/placement/peers.ts";
import { TrackerServiceClient } from "../../gen/baton/v1/tracker.ts";
import { readAssignment } from "../codec/flow-codec.ts";
import { readReport } from "../codec/replica-codec.ts";
import { rowBytesMax, transferRowsMax } from "../tracker-limits.ts";
import { dial, serverStream, unary, wideWindow } from "./client.ts";

const reportDeadlineMs = 2_000;
/**
 * Time limit for the transfer of a shard. A transfer that takes longer is started again, or the shard is built from the
 * stream.
 */
const transferDeadlineMs = 600_000;
/** Connections that were unused for this time are closed. */
const idleMs = 60_000;

interface Connection {
  readonly client: TrackerServiceClient;
  calls: number;
  idle: NodeJS.Timeout | undefined;
}

export class TrackerPeers implements Peers, Disposable {
  readonly #connections = new Map<string, Connection>();

  async report(
    endpoint: string,
    shards: readonly number[],
    signal: AbortSignal,
    deadlineMs: number = reportDeadlineMs,
  ): Promise<PeerReport | undefined> {
    using connection = this.#connect(endpoint);
    const bounds = { signal, deadlineMs };
    try {
      return readReport(await unary(connection.client, "listReplicas", { shards: [...shards] }, bounds));
    } catch {
      // The tracker did not answer, has another version or sent an invalid answer. In each case its status is unknown.
      signal.throwIfAborted();
      return undefined;
    }
  }

  /** The newest epoch that this tracker knows. Rejects if it does not answer. */
  async assignment(endpoint: string, signal: AbortSignal): Promise<Assignment> {
    using connection = this.#connect(endpoint);
    return readAssignment(
      await unary(connection.client, "getAssignment", {}, { signal, deadlineMs: reportDeadlineMs }),
    );
  }

  async *rows(
    endpoint: string,
    shard: number,
    signal: AbortSignal,
  ): AsyncGenerator<readonly ShardRow[], void, undefined> {
    using connection = this.#connect(endpoint);
    let rows = 0;
    let isComplete = false;
    const bounds = { signal, deadlineMs: transferDeadlineMs };
    for await (const part of serverStream(connection.client, "transferShard", { shard }, bounds)) {
      rows += part.rows.length;
      if (rows > transferRowsMax) throw new Error(`received more than ${transferRowsMax} rows`);
      if (part.rows.some(({ key, value }) => key.length + value.length > rowBytesMax))
        throw new Error(`received a row of more than ${rowBytesMax} bytes`);
      yield part.rows;
      isComplete = part.complete;
    }
    if (!isComplete) throw new Error("the transfer ended before the last row");
  }

  [Symbol.dispose](): void {
    for (const { client, idle } of this.#connections.values()) {
      clearTimeout(idle);
      client.close();
    }
    this.#connections.clear();
  }

  #connect(endpoint: string): Disposable & { readonly client: TrackerServiceClient } {
    const known = this.#connections.get(endpoint);
    const connection = known ?? { client: dial(TrackerServiceClient, endpoint, wideWindow), calls: 0, idle: undefined };
    this.#connections.set(endpoint, connection);
    clearTimeout(connection.idle);
    connection.calls++;
    const close = (): void => {
      if (this.#connections.get(endpoint) === connection) this.#connections.delete(endpoint);
      connection.client.close();
    };
    return {
      client: connection.client,
      [Symbol.dispose]: () => {
        connection.calls--;
        if (connection.calls === 0) connection.idle = setTimeout(close, idleMs).unref();
      },
    };
  }
}
