/** Asks the trackers and the stream which connections an agent had when it ended. */
import { Unclosed, type UnclosedConnection } from "../../../core/connections/unclosed.ts";
import type { IpAddress } from "../../../core/flow/address.ts";
import { flowStreamName, flowSubject } from "../../../core/flow/events.ts";
import type { Flow } from "../../../core/flow/flow.ts";
import type { Bus } from "../../bus/bus.ts";
import { batchesUntil, type HistoryBus } from "../../bus/connection-history.ts";
import type { StoredMessage } from "../../bus/nats-streams.ts";
import type { TrackerClient } from "./tracker-client.ts";

export interface ConnectionSources {
  readonly bus: HistoryBus & Pick<Bus, "lastSequence">;
  readonly trackers: Pick<TrackerClient, "count" | "list">;
}

export interface Owner {
  readonly instance: string;
  readonly address: IpAddress;
}

export interface TrackedFlows {
  readonly flows: readonly Flow[];
  readonly isComplete: boolean;
}

const listDeadlineMs = 30_000;

/** Throws only the abort reason. */
export async function trackedFlows(
  { bus, trackers }: ConnectionSources,
  { instance: owner, address }: Owner,
  signal: AbortSignal,
): Promise<TrackedFlows> {
  const flows: Flow[] = [];
  try {
    const { positions, complete } = await trackers.count({ address }, { signal });
    const atLeast = await Promise.all(
      positions.map(async ({ shard }) => ({
        shard,
        sequence: await bus.lastSequence(flowStreamName, flowSubject(shard), signal),
      })),
    );
    for await (const page of trackers.list({ address, owner, atLeast }, { signal, deadlineMs: listDeadlineMs }))
      flows.push(...page);
    return { flows, isComplete: complete };
  } catch {
    signal.throwIfAborted();
    return { flows, isComplete: false };
  }
}

/** Reads all retained events if the trackers' answer is incomplete. `last`: the agent's last batch. Throws BusError. */
export async function unclosedConnections(
  bus: HistoryBus,
  { instance, address, last }: Owner & { readonly last: StoredMessage | undefined },
  { flows, isComplete }: TrackedFlows,
  signal: AbortSignal,
): Promise<UnclosedConnection[]> {
  const unclosed = new Unclosed(instance, address, flows);
  if (last !== undefined)
    for await (const events of batchesUntil(bus, last, isComplete ? "recent" : "all", signal))
      for (const event of events) unclosed.take(event);
  return unclosed.connections();
}
