/** Asks one agent which connections its host has. Its stream carries one short query at a time, so states never wait long. */
import type { OwnerAnswer, Ownership } from "../../core/api/owner.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import { Batches } from "../../runtime/batches.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { NodeSession } from "../nodes/fenced-node.ts";

/** An agent reads its kernel for so many keys within a few milliseconds. */
const queryKeysMax = 50;
const waitingKeysMax = 5_000;
export const answerMsMax = 2_000;

const unspecified = "0.0.0.0" as IpAddress;
const keyOfNoFlow: FlowKey = { protocol: "tcp", address: unspecified, port: 0, peer: unspecified, peerPort: 0 };

export class AgentQueries {
  readonly #name: string;
  readonly #session: NodeSession;
  readonly #clock: Clock;
  readonly #batches = new Batches(queryKeysMax, (keys: readonly FlowKey[]) => this.#send(keys));
  /** The agent owes an answer. If that is overdue, further callers don't wait for it. */
  #isAsked = false;

  constructor(name: string, session: NodeSession, clock: Clock) {
    this.#name = name;
    this.#session = session;
    this.#clock = clock;
  }

  /** Never rejects. */
  async ask(key: FlowKey, signal: AbortSignal): Promise<Ownership> {
    const answer = await this.#answerTo(key, signal);
    if (answer === undefined || answer.kind === "unknown-address")
      return { kind: "unknown", reason: `the agent of ${this.#name} has not answered in time` };
    // An agent speaks only for its own host.
    return answer.kind === "owned" ? { ...answer, owner: this.#name } : answer;
  }

  /** Takes at most {@link answerMsMax} if the agent is silent. */
  async isSilent(): Promise<boolean> {
    return (await this.#answerTo(keyOfNoFlow, new AbortController().signal)) === undefined;
  }

  async #answerTo(key: FlowKey, signal: AbortSignal): Promise<OwnerAnswer | undefined> {
    const hasRoom = this.#batches.waiting < waitingKeysMax;
    return hasRoom ? await this.#batches.ask(key, signal).catch(() => undefined) : undefined;
  }

  async #send(keys: readonly FlowKey[]): Promise<readonly (OwnerAnswer | undefined)[]> {
    if (this.#isAsked) return [];
    const { promise, resolve } = Promise.withResolvers<readonly OwnerAnswer[]>();
    using _limit = this.#clock.after(answerMsMax, () => resolve([]));
    this.#isAsked = true;
    this.#session.askOwners?.(keys, (answers) => {
      this.#isAsked = false;
      resolve(answers);
    });
    return await promise;
  }
}
