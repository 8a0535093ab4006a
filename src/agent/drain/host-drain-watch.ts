/** The agent's part in the drain of its whole host: it runs the hook, and reports who holds the connections that stay, and its other servers. */
import { isDeepStrictEqual } from "node:util";
import type { DrainStatus } from "../../core/api/drain.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Side } from "../../core/maintenance/drain-hook.ts";
import type { AgentState } from "../../core/node/state.ts";
import type { DrainReport, FlowSummaryReport, NodeStatus } from "../../core/node/status.ts";
import { type DrainingAddress, HeldConnectionsWatch } from "../../host/connections/held-connections.ts";
import type { DrainHook } from "../../host/hooks/drain-hook.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { AgentPart, Tick } from "../agent-part.ts";
import { OtherServersWatch } from "./other-servers-watch.ts";
import { drainingAddresses } from "./served-addresses.ts";

interface Parts {
  readonly hook: Pick<DrainHook, "follow" | "reportOf">;
  floatingSide(): Side;
  drains(): readonly DrainReport[];
  mayHaveUdpFlows(address: IpAddress): boolean;
  summaries(): readonly FlowSummaryReport[];
  readonly clock: Clock;
  readonly log: Logger;
}

interface Watched {
  /** Of the drain. */
  readonly id: string;
  readonly connections: HeldConnectionsWatch;
  readonly servers: OtherServersWatch;
}

export class HostDrainWatch implements AgentPart, Disposable {
  readonly #parts: Parts;
  #watched: Watched | undefined;
  #status: DrainStatus | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  sync(state: AgentState): void {
    this.tick({ state });
  }

  tick({ state }: Pick<Tick, "state">): boolean {
    const { hook, floatingSide, clock, log } = this.#parts;
    hook.follow(() => [floatingSide(), this.#sideOf(state)]);
    const id = state?.hostDrain?.id;
    if (id !== this.#watched?.id) {
      this[Symbol.dispose]();
      const onError = (error: unknown): void => log.error({ error }, "could not find out who holds the connections");
      this.#watched =
        id === undefined
          ? undefined
          : {
              id,
              connections: new HeldConnectionsWatch(clock, onError),
              servers: new OtherServersWatch(clock, onError),
            };
    }
    const before = this.#status;
    const otherServers = (state && this.#watched?.servers.look(state)) ?? [];
    this.#status = state &&
      this.#watched && {
        hook: hook.reportOf(this.#watched.id),
        ...this.#watched.connections.look(this.#draining(state)),
        ...(otherServers.length > 0 && { otherServers }),
      };
    return !isDeepStrictEqual(before, this.#status);
  }

  report(): Pick<NodeStatus, "drainStatus"> {
    return this.#status === undefined ? {} : { drainStatus: this.#status };
  }

  [Symbol.dispose](): void {
    this.#watched?.connections[Symbol.dispose]();
    this.#watched?.servers[Symbol.dispose]();
  }

  /** The leader orders the hook only while the host has none of the cluster's addresses. */
  #sideOf(state: AgentState | undefined): Side {
    const order = state?.hostDrain?.isHookDue ? state.hostDrain.id : undefined;
    return {
      order,
      holdsAddress: order === undefined && state?.addresses.some(({ watchDrain }) => !watchDrain) === true,
      hasConnections: this.#parts.drains().some(({ open }) => open > 0),
      mayHaveUdpFlows:
        state !== undefined && drainingAddresses(state).some(({ address }) => this.#parts.mayHaveUdpFlows(address)),
    };
  }

  #draining(state: AgentState): DrainingAddress[] {
    const open = new Map(this.#parts.drains().map((report) => [report.address, report.open]));
    const ports = new Map(this.#parts.summaries().map((report) => [report.address, report.ports]));
    return drainingAddresses(state).map((served) => ({
      ...served,
      remaining: open.get(served.address) ?? 0,
      ports: ports.get(served.address) ?? [],
      mayAsk: () => true,
    }));
  }
}
