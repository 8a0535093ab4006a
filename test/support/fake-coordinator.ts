/** A coordinator that a test controls, and that records what nodes send. */

import type { DesiredState } from "../../src/cluster/rpc/codec/node-codec.ts";
import { type NodeStream, nodeService } from "../../src/cluster/rpc/server/node-stream.ts";
import { type GrpcServer, serveGrpc } from "../../src/cluster/rpc/server/server.ts";
import type { DetailedError } from "../../src/core/api/error.ts";
import type { NodeHello, NodeStatus } from "../../src/core/node/status.ts";
import { waitFor } from "../../src/runtime/retry.ts";

const waitMs = 60_000;

export class FakeCoordinator implements AsyncDisposable {
  readonly hellos: NodeHello[] = [];
  /** Statuses from all streams, in the order of their arrival. */
  readonly statuses: NodeStatus[] = [];
  /** If set, every hello is refused with this error. */
  refusal: DetailedError | undefined;
  #stream: NodeStream | undefined;
  #server: GrpcServer | undefined;

  private constructor() {}

  static async open(endpoint: string): Promise<FakeCoordinator> {
    const self = new FakeCoordinator();
    const service = nodeService((hello, stream) => {
      self.hellos.push(hello);
      if (self.refusal !== undefined) return { kind: "refused", error: self.refusal };
      self.#stream = stream;
      const closed = (): void => {
        if (self.#stream === stream) self.#stream = undefined;
      };
      stream.welcome();
      return { kind: "waits", listener: { status: (status) => self.statuses.push(status), closed } };
    });
    self.#server = await serveGrpc({
      endpoints: [endpoint],
      services: [service],
      signal: new AbortController().signal,
    });
    return self;
  }

  get endpoint(): string {
    return this.#server?.endpoints[0] ?? "";
  }

  get connected(): boolean {
    return this.#stream !== undefined;
  }

  get last(): NodeStatus | undefined {
    return this.statuses.at(-1);
  }

  send(desired: DesiredState): void {
    if (this.#stream === undefined) throw new Error("no node is connected");
    this.#stream.send(desired);
  }

  /** Promises to be heard within this time, and does not keep the promise. */
  fallSilent(heardWithinMs: number): void {
    this.#stream?.pace({ heardWithinMs, reconnectWithinMs: 0 });
  }

  /** Ends the node's stream, like a coordinator that stops leading. */
  drop(error: DetailedError): void {
    this.#stream?.end(error);
    this.#stream = undefined;
  }

  /** Waits for a status that satisfies the condition. Earlier statuses count too. */
  async status(what: string, holds: (status: NodeStatus) => boolean): Promise<NodeStatus> {
    return await this.#until(what, () => this.statuses.find(holds));
  }

  async node(what = "a node's hello"): Promise<NodeHello> {
    return await this.#until(what, () => (this.connected ? this.hellos.at(-1) : undefined));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.drop({ code: "STORE_UNAVAILABLE", message: "the test is over" });
    await this.#server?.[Symbol.asyncDispose]();
  }

  async #until<T>(what: string, find: () => T | undefined): Promise<T> {
    const signal = AbortSignal.timeout(waitMs);
    return (await waitFor(find, { signal, timeoutMs: waitMs, what, intervalMs: 5 })) as T;
  }
}
