/** A {@link FakeNode} that connects to real coordinators over gRPC, and applies each state at once. */

import { NodeClient } from "../../src/cluster/rpc/client/node-client.ts";
import { desiredStateCodec } from "../../src/cluster/rpc/codec/desired-state.ts";
import type { DesiredState } from "../../src/cluster/rpc/codec/node-codec.ts";
import type { FakeNode } from "./fake-node.ts";

export class GrpcNode implements AsyncDisposable {
  readonly node: FakeNode;
  readonly #client: NodeClient<"agent"> | NodeClient<"gateway">;
  readonly #end = new AbortController();
  readonly #running: Promise<void>;
  /** Called with each state before it is applied. The node waits for the result. */
  gate: ((desired: DesiredState) => Promise<void>) | undefined;
  /** Coordinators that the node has connected to, in order. */
  readonly endpoints: string[] = [];

  constructor(node: FakeNode, endpoints: readonly string[]) {
    this.node = node;
    const common = {
      endpoints,
      hello: () => node.hello(),
      onEvent: (event: { kind: string; endpoint: string }) => {
        if (event.kind === "connected") this.endpoints.push(event.endpoint);
      },
    };
    this.#client =
      node.kind === "agent"
        ? new NodeClient({ ...common, codec: desiredStateCodec("agent") })
        : new NodeClient({ ...common, codec: desiredStateCodec("gateway") });
    this.#running = this.#run();
  }

  report(): void {
    this.#client.report(this.node.status());
  }

  async #run(): Promise<void> {
    try {
      for await (const desired of this.#client.states(this.#end.signal)) {
        await this.gate?.(desired);
        this.node.apply(desired);
        this.report();
      }
    } catch (error) {
      if (!this.#end.signal.aborted) throw error;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#end.abort(new Error("the test has ended"));
    await this.#running;
    await this.#client[Symbol.asyncDispose]();
  }
}
