/**
 * Creates the stream of flow events with the limits that a tracker's configuration has. In a secure cluster only
 * coordinators may configure streams, so a tracker sends them its limits.
 */
import { type Msg, NatsError } from "nats";
import { z } from "zod";
import { flowStreamName, flowSubjects } from "../../core/flow/events.ts";
import { abortable } from "../../runtime/abortable.ts";
import { isAbort } from "../../runtime/retry.ts";
import { BusError, type ExistingStream } from "./bus.ts";
import type { NatsBus } from "./nats.ts";
import { apiCode, apiCodes } from "./nats-fault.ts";

/** How long JetStream remembers message ids. Publishers stop retrying a message earlier. */
const duplicateWindowMs = 120_000;
/** A tracker that starts while no coordinator runs waits for this long. */
const answerTimeoutMs = 1_000;
/** Followed by an {@link ExistingStream}, so that permissions can tell the two apart. */
const subjectPrefix = "baton.flow-stream.";

const limitsSchema = z.object({
  maxAgeMs: z.int().positive(),
  maxBytes: z.int().positive(),
  keepsMaxBytes: z.boolean(),
  replicas: z.int().positive(),
});

export type FlowStreamLimits = z.infer<typeof limitsSchema>;

/** Throws BusError. */
export async function createFlowStream(
  bus: NatsBus,
  limits: FlowStreamLimits,
  existing: ExistingStream,
  signal: AbortSignal,
): Promise<void> {
  await bus.ensureStream(
    { ...limits, name: flowStreamName, subjects: [flowSubjects], duplicateWindowMs },
    signal,
    existing,
  );
}

/** Has a coordinator call {@link createFlowStream}. If none answers, an existing stream is enough. Throws BusError. */
export async function requestFlowStream(
  bus: NatsBus,
  limits: FlowStreamLimits,
  existing: ExistingStream,
  signal: AbortSignal,
): Promise<void> {
  const exists = await hasFlowStream(bus, signal);
  if (exists && existing === "keep") return;
  const connection = await bus.connection(signal);
  try {
    const request = connection.request(subjectPrefix + existing, JSON.stringify(limits), { timeout: answerTimeoutMs });
    const fault = (await abortable(request, signal)).string();
    if (fault !== "") throw new BusError(fault);
  } catch (error) {
    if (!(error instanceof NatsError)) throw error;
    if (!exists) throw new BusError(`no coordinator has created the stream ${flowStreamName}: is one running?`);
  }
}

async function hasFlowStream(bus: NatsBus, signal: AbortSignal): Promise<boolean> {
  try {
    await bus.streamRange(flowStreamName, signal);
    return true;
  } catch (error) {
    if (error instanceof BusError && apiCode(error.cause) === apiCodes.streamNotFound) return false;
    throw error;
  }
}

/** Answers {@link requestFlowStream} until the signal aborts. The answer is the cause of a failure, or empty. */
export async function serveFlowStream(bus: NatsBus, signal: AbortSignal): Promise<void> {
  const connection = await bus.connection(signal);
  const subscription = connection.subscribe(`${subjectPrefix}*`, { queue: "coordinators" });
  const requests = subscription[Symbol.asyncIterator]();
  try {
    for (;;) {
      const { done, value: request } = await abortable(requests.next(), signal);
      if (done) return;
      // The sender chooses the reply subject, and a coordinator may publish on any. `_R_` is another account's inbox.
      if (/^(_INBOX|_R_)\./.test(request.reply ?? "")) request.respond(await faultOf(bus, request, signal));
    }
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  } finally {
    subscription.unsubscribe();
  }
}

async function faultOf(bus: NatsBus, request: Msg, signal: AbortSignal): Promise<string> {
  try {
    const existing = request.subject === `${subjectPrefix}set` ? "set" : "keep";
    await createFlowStream(bus, limitsSchema.parse(request.json()), existing, signal);
    return "";
  } catch (error) {
    signal.throwIfAborted();
    return error instanceof BusError ? error.message : `the limits of the stream ${flowStreamName} are not valid`;
  }
}
