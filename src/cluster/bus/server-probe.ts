/** Tests whether a NATS server reaches the leaders of JetStream and of some streams. Only a leader answers these requests. */
import type { Msg, NatsConnection } from "nats";
import { connectionStreamName, connectionSubjects } from "../../core/api/connection-events.ts";
import { flowStreamName, flowSubjects } from "../../core/flow/events.ts";

const probeTimeoutMs = 1_500;
/** JetStream's error codes for a cluster without a leader, and for a stream whose servers are all out of reach. */
const leaderlessCodes: readonly unknown[] = [10008, 10118];
/** An error is shorter. Longer answers are not parsed. */
const errorBytesMax = 256;

/** The streams to which members publish, by the beginning of their subjects. Whoever may do that may ask for the stream's state. */
const streamsByPrefix: readonly (readonly [string, string])[] = [
  [flowSubjects.slice(0, -1), flowStreamName],
  [connectionSubjects.slice(0, -1), connectionStreamName],
  ["$KV.baton.", "KV_baton"],
];

interface Answer {
  readonly error?: { readonly err_code?: unknown };
  readonly cluster?: { readonly leader?: unknown };
}

/** The stream on which a request depends, if it is one that a probe can ask about. */
export function streamOfRequest(subject: string): string | undefined {
  const words = subject.startsWith("$JS.API.") ? subject.split(".") : [];
  return streamsByPrefix.find(([prefix, stream]) => subject.startsWith(prefix) || words.includes(stream))?.[1];
}

export function isLeaderless({ data }: Pick<Msg, "data">): boolean {
  return data.length <= errorBytesMax && leaderlessCodes.includes(parsed(data)?.error?.err_code);
}

/** Never rejects. A stream that does not exist passes, because a leader has said so. */
export async function passesProbe(
  server: Pick<NatsConnection, "request">,
  streams: readonly string[],
): Promise<boolean> {
  const isLed = async (subject: string): Promise<boolean> => {
    const reply = await server.request(subject, undefined, { timeout: probeTimeoutMs }).catch(() => undefined);
    const answer = reply && parsed(reply.data);
    if (answer === undefined || leaderlessCodes.includes(answer.error?.err_code)) return false;
    return answer.cluster === undefined || Boolean(answer.cluster.leader);
  };
  const subjects = ["$JS.API.STREAM.NAMES", ...streams.map((stream) => `$JS.API.STREAM.INFO.${stream}`)];
  return (await Promise.all(subjects.map(isLed))).every(Boolean);
}

function parsed(data: Uint8Array): Answer | undefined {
  try {
    return (JSON.parse(Buffer.from(data).toString("utf8")) as Answer | null) ?? undefined;
  } catch {
    return undefined;
  }
}
