/** The console's reading of a cluster, in this process and without NATS. */
import { Board } from "../../services/console/board.ts";
import { Mirror } from "../../services/console/cluster/mirror.ts";
import { emptySnapshot, patched, type Snapshot } from "../../services/console/model/tables.ts";
import { BatonClient } from "../../src/cluster/rpc/client/baton-client.ts";
import { systemClock as clock } from "../../src/runtime/clock.ts";

export class ConsoleMirror implements AsyncDisposable {
  readonly client: BatonClient;
  /** What a page would have. */
  shown: Snapshot = emptySnapshot;
  readonly #running = new AsyncDisposableStack();

  constructor(endpoints: readonly string[]) {
    const end = new AbortController();
    const client = this.#running.use(new BatonClient(endpoints, { signal: end.signal }));
    const board = this.#running.use(new Board(clock));
    board.follow((patch) => {
      this.shown = patched(this.shown, JSON.parse(patch));
    });
    const faultOf = (error: unknown) => ({ message: String(error) });
    const unused = { connectEvents: undefined, parsePolicy: () => ({}) };
    const ended = new Mirror({ client, clock, endpoints: () => endpoints, faultOf, ...unused }, board).run(end.signal);
    this.client = client;
    this.#running.defer(async () => {
      end.abort();
      await ended;
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#running.disposeAsync();
  }
}
