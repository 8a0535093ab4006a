/** Fixes the point at which a subscription to new messages begins. */
import type { NatsConnection, StreamInfo } from "nats";
import { type Cursor, endOf } from "./position.ts";

/** If NATS does not answer within this time, the subscription begins at the time of the call, by this host's clock. */
const timeoutMs = 5_000;

/**
 * Sends its request before it returns, because the caller may block the event loop next. Never rejects: without an answer,
 * the subscription begins at the present time of this host.
 */
export async function presentEnd(connection: NatsConnection, stream: string): Promise<Cursor> {
  const now = { since: new Date() };
  try {
    const answer = connection.request(`$JS.API.STREAM.INFO.${stream}`, undefined, { timeout: timeoutMs });
    connection.flush().catch(() => undefined);
    const info = (await answer).json<StreamInfo | { readonly error: unknown }>();
    return "error" in info ? now : endOf(info);
  } catch {
    return now;
  }
}
