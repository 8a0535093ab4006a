/** The client's side of LookupOwners. Look-ups that wait at the same time share a call. */
import type { OwnerAnswer, Ownership } from "../../../core/api/owner.ts";
import type { FlowKey } from "../../../core/flow/flow.ts";
import { abortable } from "../../../runtime/abortable.ts";
import { Batches } from "../../../runtime/batches.ts";
import { InventoryServiceClient } from "../../gen/baton/v1/inventory.ts";
import { OwnerServiceClient } from "../../gen/baton/v1/owner.ts";
import { decode } from "../codec/fields.ts";
import { type OwnerQuery, ownerQueryToProto, readOwners } from "../codec/owner-codec.ts";
import { flag } from "../options/values.ts";
import { type ConnectionEnds, flowKey } from "./connection-ends.ts";
import { type CallOptions, callOptions, isUnknownCall, type LeaderCalls, refused, valid } from "./leader-calls.ts";

export interface OwnerOptions extends CallOptions {
  /** `false` asks the trackers, which may not know the newest connections yet. Default: the agents read their kernels. */
  readonly fresh?: boolean | undefined;
}

const ownerOptions = callOptions<Omit<OwnerOptions, keyof CallOptions>>({ fresh: flag });

/** Other clients wait for a call in proportion to its keys. */
const keysPerCall = 100;
const waitingMax = 100_000;

export class OwnerClient {
  readonly #calls: LeaderCalls;
  readonly #fresh = new Batches(keysPerCall, (keys: readonly FlowKey[]) => this.#send({ keys, fresh: true }));
  readonly #tracked = new Batches(keysPerCall, (keys: readonly FlowKey[]) => this.#send({ keys, fresh: false }));
  readonly #isClosed: () => boolean;

  constructor(calls: LeaderCalls, isClosed: () => boolean) {
    this.#calls = calls;
    this.#isClosed = isClosed;
  }

  async lookUp(ends: ConnectionEnds, given?: OwnerOptions): Promise<Ownership> {
    const { fresh = true, ...options } = ownerOptions(given);
    const key = flowKey(ends);
    const batches = fresh ? this.#fresh : this.#tracked;
    if (batches.waiting >= waitingMax)
      throw refused("LIMIT_EXCEEDED", `${waitingMax} look-ups of this client are waiting: await some of them first`);
    const signal = this.#calls.bounded(options);
    const asked = batches.ask(key, signal);
    // The client's own signal ends the shared call, and needs no listener for each look-up.
    const answer = await (signal === this.#calls.bounded() ? asked : abortable(asked, signal));
    if (answer.kind !== "unknown-address") return answer;
    throw refused("UNKNOWN_ADDRESS", `${key.address} is neither a public nor a floating address of this cluster`);
  }

  async #send(query: OwnerQuery, isLeaderKnown = false): Promise<readonly OwnerAnswer[]> {
    // A call would open the connections again.
    if (this.#isClosed()) throw new Error("the client is closed");
    try {
      const response = await this.#calls.ask(OwnerServiceClient, "lookupOwners", ownerQueryToProto(query), {});
      return valid(decode(() => readOwners(response, query.keys.length)));
    } catch (error) {
      if (!isUnknownCall(error)) throw error;
    }
    if (isLeaderKnown) throw refused("UNSUPPORTED", "the coordinator's version can't look up owners: upgrade it");
    // A follower of an earlier version names the leader only in answer to a call that it knows.
    await this.#calls.ask(InventoryServiceClient, "listGateways", {}, {});
    return await this.#send(query, true);
  }
}
