/** The watch of a real process: it calls the given services, and the NATS servers to which the process is not connected. */
import type { NatsConnection } from "nats";
import { type Need, needsOfBus } from "../../core/reach/needs.ts";
import { systemClock } from "../../runtime/clock.ts";
import { isLoopback, natsEndpoint, parseEndpoint } from "../../runtime/endpoint.ts";
import type { Logger } from "../../runtime/log.ts";
import type { NatsBus } from "../bus/nats.ts";
import { presentEndpoints } from "../rpc/known-endpoints.ts";
import { callerOf } from "./callers.ts";
import { ReachWatch } from "./reach-watch.ts";

export interface MemberWatchOptions {
  needs(): readonly Need[];
  readonly bus: Pick<NatsBus, "connected" | "connection">;
  /** As configured. */
  readonly natsServers: readonly string[];
  onChange?(): void;
  readonly log: Logger;
}

export function watchReach({ bus, natsServers, ...options }: MemberWatchOptions): ReachWatch {
  const servers = presentEndpoints("nats", natsServers.map(natsEndpoint));
  let connection: NatsConnection | undefined;
  // The bus ends this wait when it is disposed.
  bus.connection(new AbortController().signal).then(
    (opened) => {
      connection = opened;
    },
    () => undefined,
  );
  const needs = (): readonly Need[] => {
    const others = options.needs();
    const ofBus = needsOfBus(servers(), bus.connected ? connection?.getServer() : undefined, others);
    return (bus.connected ? [...others, ...ofBus] : [...ofBus, ...others]).filter(isOnNetwork);
  };
  return new ReachWatch({ ...options, needs, callerOf, clock: systemClock });
}

/** A Unix socket, a wildcard or a loopback address means something else on each host. */
function isOnNetwork({ endpoint }: Need): boolean {
  const parsed = parseEndpoint(endpoint);
  return parsed?.kind === "tcp" && parsed.port !== 0 && !isLoopback(parsed.host) && !/^[0.:]+$/.test(parsed.host);
}
