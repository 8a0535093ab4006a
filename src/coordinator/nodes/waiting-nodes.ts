/**
 * Nodes that have said hello and have no answer yet.
 *
 * While no coordinator leads, their streams stay open, so that thousands of nodes neither ask again and again during an
 * election nor learn late of its result. All are accepted or sent away in slices, in the order of their arrival.
 */

import type { Greeting, NodeListener, NodeStream } from "../../cluster/rpc/server/node-stream.ts";
import type { DetailedError } from "../../core/api/error.ts";
import type { NodeHello, NodeStatus } from "../../core/node/status.ts";
import { abortable } from "../../runtime/abortable.ts";
import { type Clock, nextTurn } from "../../runtime/clock.ts";
import { isAbort } from "../../runtime/retry.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import type { Reconciler } from "../reconciler.ts";

type Leader = Pick<Reconciler, "connect" | "report" | "disconnect">;

export interface WaitingNodesOptions {
  /** Undefined while this coordinator does not lead. */
  readonly leader: () => Leader | undefined;
  /** Why a node is sent away, and whether it need not wait for an election. */
  readonly refusal: () => { readonly error: DetailedError; readonly final: boolean };
  readonly clock: Clock;
}

interface Waiting {
  readonly hello: NodeHello;
  readonly stream: NodeStream;
  readonly sinceMs: number;
  /** The newest status that the node has sent while it waited. */
  status: NodeStatus | undefined;
  /** The leader to which the node was connected. */
  leader: Leader | undefined;
}

const waitingMax = 50_000;
/** After this time a node tries the next coordinator: this one may be cut off from the others. */
const waitMaxMs = 3_000;
/** Pause between two looks for a leader. */
const lookMs = 20;
/** Short, because the same turn of the event loop also reads the hellos that arrive meanwhile. */
const sliceMs = 3;

export class WaitingNodes {
  readonly #options: WaitingNodesOptions;
  readonly #waiting = new Set<Waiting>();
  #arrived = Promise.withResolvers<void>();

  constructor(options: WaitingNodesOptions) {
    this.#options = options;
  }

  greet(hello: NodeHello, stream: NodeStream): Greeting {
    if (this.#waiting.size >= waitingMax) return { kind: "refused", error: this.#options.refusal().error };
    const sinceMs = this.#options.clock.monotonicMs();
    const node: Waiting = { hello, stream, sinceMs, status: undefined, leader: undefined };
    this.#waiting.add(node);
    this.#arrived.resolve();
    const listener: NodeListener = {
      status(status) {
        if (node.leader === undefined) node.status = status;
        else node.leader.report(hello.name, stream, status);
      },
      closed: () => {
        this.#waiting.delete(node);
        node.leader?.disconnect(hello.name, stream);
      },
    };
    return { kind: "waits", listener };
  }

  /** Answers the nodes until the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    const { clock } = this.#options;
    try {
      for (;;) {
        await (this.#waiting.size > 0 ? clock.sleep(lookMs, signal) : this.#arrival(signal));
        await eachInSlices(this.#due(), (node) => this.#answer(node), { sliceMs, clock, signal });
      }
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    } finally {
      for (const { stream } of [...this.#waiting]) stream.end(this.#options.refusal().error);
    }
  }

  async #arrival(signal: AbortSignal): Promise<void> {
    this.#arrived = Promise.withResolvers();
    await abortable(this.#arrived.promise, signal);
    // Nodes that arrive in the same turn share a slice.
    await nextTurn(this.#options.clock);
  }

  /** The nodes that can be answered now, including those that arrive meanwhile. */
  *#due(): Generator<Waiting> {
    const { leader, refusal, clock } = this.#options;
    for (const node of this.#waiting) {
      if (leader() === undefined && !refusal().final && clock.monotonicMs() - node.sinceMs < waitMaxMs) return;
      yield node;
    }
  }

  #answer(node: Waiting): void {
    const { hello, stream, status } = node;
    this.#waiting.delete(node);
    const leader = this.#options.leader();
    if (leader === undefined) {
      stream.end(this.#options.refusal().error);
      return;
    }
    node.leader = leader;
    node.status = undefined;
    stream.welcome();
    leader.connect(hello, stream);
    if (status !== undefined) leader.report(hello.name, stream, status);
  }
}
