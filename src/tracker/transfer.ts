/** Receives the rows of a shard from another tracker, and ends a transfer whose source has stopped sending. */
import type { TrackerMember } from "../core/placement/assignment.ts";
import type { Peers, ShardRow } from "../core/placement/peers.ts";
import type { Clock } from "../runtime/clock.ts";

export interface TransferOptions {
  readonly shard: number;
  readonly peers: Peers;
  readonly clock: Clock;
  /** Called for each batch of rows, and at the end of each transfer. */
  readonly onTransferStep: () => void;
}

/** Shorter than placement's `stallMs`, so that the receiver is not blamed for its source. */
const silenceMaxMs = 10_000;

export async function* receiveRows(
  { shard, peers, clock, onTransferStep }: TransferOptions,
  source: TrackerMember,
  signal: AbortSignal,
): AsyncGenerator<readonly ShardRow[], void, undefined> {
  const silence = new AbortController();
  const wait = (): Disposable =>
    clock.after(silenceMaxMs, () =>
      silence.abort(new Error(`${source.name} sent nothing for ${silenceMaxMs / 1000} s`)),
    );
  let timer = wait();
  try {
    for await (const rows of peers.rows(source.endpoint, shard, AbortSignal.any([signal, silence.signal]))) {
      timer[Symbol.dispose]();
      onTransferStep();
      yield rows;
      timer = wait();
    }
  } finally {
    timer[Symbol.dispose]();
    onTransferStep();
  }
}
