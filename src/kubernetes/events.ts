/** The events that baton writes on Services. */
import type { Tally } from "../balanced/tallies.ts";
import { counted } from "../core/api/units.ts";
import { portKey, tunnelDevice } from "../host/dataplane/balanced/layout.ts";
import type { Fate } from "../host/dataplane/balanced/sets.ts";
import type { Logger } from "../runtime/log.ts";
import { BoundedQueue } from "../runtime/queue.ts";
import { retry } from "../runtime/retry.ts";
import type { Api } from "./api.ts";
import { retryMs } from "./mirror.ts";
import type { Service } from "./services.ts";

export interface ServiceEvent {
  readonly service: Service;
  readonly reason:
    | "ConnectionsKept"
    | "ConnectionsLetGo"
    | "NodeUnreachable"
    | "RulesRefused"
    | "TooManyAnnouncers"
    | "UnsupportedProxy"
    | "UnsupportedService"
    | "OnlyNode"
    | "DrainUnguarded";
  readonly message: string;
}

const waitingMax = 4_096;
const pauseMs = 100;
/** Kubernetes deletes an event after an hour. */
const repeats = { afterMs: 3_000_000, apartMs: 60_000 } as const;
const attempts = 6;

const fateTexts: Readonly<Record<Fate, (connections: string) => string>> = {
  kept: (connections) => `kept ${connections} that now arrive at another node`,
  "peer-dead": (connections) =>
    `gave up ${connections}, because the node that had them stopped answering, or its router drops its replies`,
  "replies-lost": (connections) => `gave up ${connections}, because no reply of their pod reached the clients`,
  "peer-filter": (connections) =>
    `gave up ${connections}, because it dropped their packets. Let its firewall accept them from the interface ${tunnelDevice}`,
};

/** One event for each Service, address and fate. */
export function eventsOfTallies(node: string, services: readonly Service[], tallies: readonly Tally[]): ServiceEvent[] {
  if (tallies.length === 0) return [];
  const byPort = Map.groupBy(tallies, portKey);
  return services.flatMap((service) => {
    const own = service.ports.flatMap((port) => byPort.get(portKey(port)) ?? []);
    return [...Map.groupBy(own, ({ fate, address }) => `${fate} ${address}`).values()].map((group): ServiceEvent => {
      const { fate, address, count } = group.reduce((sum, each) => ({ ...each, count: sum.count + each.count }));
      const message = `Node ${node} ${fateTexts[fate](`${counted(count, "connection")} of ${address}`)}`;
      return { service, reason: fate === "kept" ? "ConnectionsKept" : "ConnectionsLetGo", message };
    });
  });
}

export class Events {
  readonly #api: Api;
  readonly #node: string;
  readonly #log: Logger;
  readonly #queue = new BoundedQueue<ServiceEvent>(waitingMax);
  /** When each lasting condition was last reported. */
  #standing = new Map<string, number>();
  #repeatedMs = 0;

  constructor(api: Api, node: string, log: Logger) {
    this.#api = api;
    this.#node = node;
    this.#log = log;
  }

  /** The log has every event, also one that the API does not take. */
  add(event: ServiceEvent): void {
    const { service, reason, message } = event;
    this.#log[reason === "ConnectionsKept" ? "info" : "warn"](
      { object: `${service.namespace}/${service.name}`, reason },
      message,
    );
    this.#queue.push(event);
  }

  /** For conditions that last: adds the events that the last call did not have, and now and then repeats an old one. */
  setStanding(events: readonly ServiceEvent[]): void {
    const before = this.#standing;
    const nowMs = this.#api.clock.monotonicMs();
    this.#standing = new Map();
    for (const [key, event] of new Map(events.map((each) => [`${each.service.uid} ${each.message}`, each]))) {
      const atMs = before.get(key);
      const isDue =
        atMs === undefined || (nowMs - atMs > repeats.afterMs && nowMs - this.#repeatedMs > repeats.apartMs);
      this.#standing.set(key, isDue ? nowMs : atMs);
      if (!isDue) continue;
      this.#repeatedMs = nowMs;
      this.add(event);
    }
  }

  /** {@link run} ends when it has written the waiting events. */
  close(): void {
    this.#queue.close();
  }

  async run(signal: AbortSignal): Promise<void> {
    for await (const event of this.#queue.items(signal)) {
      await retry(() => this.#write(event, signal), {
        ...retryMs,
        attempts,
        clock: this.#api.clock,
        signal,
        onError: () => undefined,
      }).catch((error: unknown) => this.#log.warn({ error: String(error) }, "could not write an event"));
      await this.#api.clock.sleep(pauseMs, signal);
    }
  }

  #write({ service: { name, namespace, uid }, reason, message }: ServiceEvent, signal: AbortSignal): Promise<void> {
    const now = new Date(this.#api.clock.nowMs()).toISOString();
    const event = {
      metadata: { generateName: `${name}-` },
      involvedObject: { apiVersion: "v1", kind: "Service", name, namespace, uid },
      type: reason === "ConnectionsKept" ? "Normal" : "Warning",
      reason,
      message,
      source: { component: "baton", host: this.#node },
      firstTimestamp: now,
      lastTimestamp: now,
      count: 1,
    };
    return this.#api.write("create", `/api/v1/namespaces/${namespace}/events`, event, signal);
  }
}
