/** The cluster's servers as a coordinator tells them to members: on request, and to watchers after every change. */

import { abortable } from "../../../runtime/abortable.ts";
import { systemClock } from "../../../runtime/clock.ts";
import { formatEndpoint, isLoopback, natsEndpoint, parseEndpoint } from "../../../runtime/endpoint.ts";
import { everyPulse } from "../../../runtime/pulse.ts";
import { byKind, type ClusterEndpoints, type EndpointKind } from "../../authority/endpoint-memory.ts";

/** The source looks at all members of the gossip, so it is not asked for every call. */
const lookMs = 250;
const watchPeriodMs = 1_000;

type Told = Record<EndpointKind, string[]>;

export class EndpointFeed {
  readonly #source: () => ClusterEndpoints;
  readonly #waiting = new Set<() => void>();
  #told: Told = byKind(() => []);
  #lookedAtMs = Number.NEGATIVE_INFINITY;
  #watchers = 0;
  #timer: Disposable | undefined;

  constructor(source: () => ClusterEndpoints) {
    this.#source = source;
  }

  get current(): Told {
    if (performance.now() - this.#lookedAtMs >= lookMs) this.#look();
    return this.#told;
  }

  /** The current endpoints, and then every change. */
  async *watch(signal: AbortSignal): AsyncGenerator<Told, void, undefined> {
    if (this.#watchers++ === 0) this.#timer = everyPulse(systemClock, watchPeriodMs, () => this.#look());
    let wake = (): void => undefined;
    const onChange = (): void => wake();
    this.#waiting.add(onChange);
    try {
      for (;;) {
        const told = this.current;
        const changed = Promise.withResolvers<void>();
        wake = changed.resolve;
        yield told;
        await abortable(changed.promise, signal);
      }
    } finally {
      this.#waiting.delete(onChange);
      if (--this.#watchers === 0) this.#timer?.[Symbol.dispose]();
    }
  }

  #look(): void {
    this.#lookedAtMs = performance.now();
    const told = forOtherHosts(this.#source());
    if (JSON.stringify(told) === JSON.stringify(this.#told)) return;
    this.#told = told;
    for (const onChange of this.#waiting) onChange();
  }
}

/**
 * Leaves out what means something else on another host: Unix sockets, wildcards, and loopback addresses unless the
 * coordinators have no others. NATS servers lose their scheme and their credentials.
 */
export function forOtherHosts(endpoints: ClusterEndpoints): Told {
  const tcpOf = (kind: EndpointKind) =>
    endpoints[kind].flatMap((text) => {
      const endpoint = parseEndpoint(kind === "nats" ? natsEndpoint(text) : text);
      return endpoint?.kind === "tcp" && endpoint.port !== 0 && !/^[0.:]+$/.test(endpoint.host) ? [endpoint] : [];
    });
  const isOneHost = tcpOf("coordinators").every(({ host }) => isLoopback(host));
  return byKind((kind) =>
    tcpOf(kind)
      .filter(({ host }) => isOneHost || !isLoopback(host))
      .map(({ host, port }) => formatEndpoint(host, port)),
  );
}
