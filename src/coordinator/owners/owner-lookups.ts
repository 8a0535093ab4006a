/** Finds the owners of connections. For a fresh answer it asks the agents that may have connections of the address (SPEC L8). */
import type { TrackerClient } from "../../cluster/rpc/client/tracker-client.ts";
import type { OwnerQuery } from "../../cluster/rpc/codec/owner-codec.ts";
import {
  combinedOwnership,
  isEstablished,
  type OwnerAnswer,
  type Ownership,
  trackedOwnership,
} from "../../core/api/owner.ts";
import { accept, type Result, refuse } from "../../core/api/result.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import { holderOf, instancesOf } from "../../core/remap/address-remaps.ts";
import type { Clock } from "../../runtime/clock.ts";
import { isAbort } from "../../runtime/retry.ts";
import type { NodeSession } from "../nodes/fenced-node.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import { AgentQueries, answerMsMax } from "./agent-queries.ts";
import { delayMsMax, LookupPace } from "./lookup-pace.ts";

export type Trackers = Pick<TrackerClient, "lookup">;

const tooMany =
  "too many look-ups of owners are waiting: send fewer calls with more keys each, or ask the trackers with LookupFlows";

export class OwnerLookups {
  readonly #cluster: ClusterState;
  readonly #clock: Clock;
  readonly #pace = new LookupPace();
  readonly #agents = new WeakMap<NodeSession, AgentQueries>();

  constructor(cluster: ClusterState, clock: Clock) {
    this.#cluster = cluster;
    this.#clock = clock;
  }

  async lookUp(query: OwnerQuery, trackers: Trackers, signal: AbortSignal): Promise<Result<readonly OwnerAnswer[]>> {
    try {
      const delayMs = this.#pace.book(query.keys.length, this.#clock.monotonicMs());
      // A refusal waits too, because its caller might repeat the call at once.
      if (delayMs !== 0) await this.#clock.sleep(delayMs ?? delayMsMax, signal);
      if (delayMs === undefined) return refuse("LIMIT_EXCEEDED", tooMany);
      return accept(await this.#answers(query, trackers, signal));
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
      return refuse("NODE_TIMEOUT", "the caller has cancelled the look-up");
    }
  }

  /** Whether a connected agent leaves a query unanswered. The stream of a host that has lost its power stays open for some seconds. */
  async isSilent(name: string): Promise<boolean> {
    const { session, hello } = this.#cluster.nodes.get(name) ?? {};
    if (session?.askOwners === undefined || !hello?.features?.includes("owners")) return false;
    return await this.#queriesOf(name, session).isSilent();
  }

  async #answers({ keys, fresh }: OwnerQuery, trackers: Trackers, signal: AbortSignal): Promise<OwnerAnswer[]> {
    const tracked = fresh ? [] : await trackers.lookup(keys, [], { signal, deadlineMs: answerMsMax });
    const addresses = new Set(keys.map(({ address }) => address));
    const hostsAt = new Map([...addresses].map((address) => [address, this.#hostsOf(address)]));
    return await Promise.all(
      keys.map(async (key, index): Promise<OwnerAnswer> => {
        const hosts = hostsAt.get(key.address) ?? [];
        if (hosts.length === 0) return { kind: "unknown-address" };
        const answer = tracked[index];
        return answer === undefined ? await this.#askAll(hosts, key, signal) : trackedOwnership(answer);
      }),
    );
  }

  /** The hosts that may have connections of the address, beginning with its holder. */
  #hostsOf(address: IpAddress): readonly string[] {
    const remaps = this.#cluster.addressRemaps(address);
    if (remaps === undefined) return this.#cluster.floating.hostsOf(address);
    return [...new Set([holderOf(remaps).instance, ...instancesOf(remaps)])];
  }

  /** Asks all hosts at once, and waits for a later one only if no earlier one has the connection. */
  async #askAll(hosts: readonly string[], key: FlowKey, signal: AbortSignal): Promise<Ownership> {
    const answers: Ownership[] = [];
    for (const answer of hosts.map((name) => this.#ask(name, key, signal))) {
      answers.push(await answer);
      if (answers.some(isEstablished)) break;
    }
    return combinedOwnership(answers);
  }

  async #ask(name: string, key: FlowKey, signal: AbortSignal): Promise<Ownership> {
    const { session, hello } = this.#cluster.nodes.get(name) ?? {};
    if (session === undefined) return { kind: "unknown", reason: `the agent of ${name} is not connected` };
    if (!hello?.features?.includes("owners"))
      return {
        kind: "unknown",
        reason: `the version of baton at ${name} gives no fresh answers: upgrade it, or set fresh to false`,
      };
    return await this.#queriesOf(name, session).ask(key, signal);
  }

  #queriesOf(name: string, session: NodeSession): AgentQueries {
    const agent = this.#agents.get(session) ?? new AgentQueries(name, session, this.#clock);
    this.#agents.set(session, agent);
    return agent;
  }
}
