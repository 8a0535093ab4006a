import { describe, expect, it } from "vitest";
import { KeptState } from "../../../src/runtime/kept-state.ts";
import { waitFor } from "../../../src/runtime/retry.ts";

const signal = new AbortController().signal;

describe("a state that is kept on disk", () => {
  it("is written again until that succeeds, and counts as behind meanwhile", async () => {
    const written: number[] = [];
    const errors: unknown[] = [];
    let room = false;
    const write = async (state: number): Promise<void> => {
      if (!room) throw new Error("ENOSPC");
      written.push(state);
    };
    await using kept = new KeptState<number>({ write, onError: (error) => errors.push(error), retryMs: 5 });
    kept.keep(1);
    kept.keep(2);
    await waitFor(() => errors.length > 3, { signal, timeoutMs: 5_000, what: "more attempts" });
    expect(kept.behind).toBe(true);
    room = true;
    await waitFor(() => !kept.behind, { signal, timeoutMs: 5_000, what: "the state to be on disk" });
    expect(written).toEqual([2]);
    kept.keep(3);
    expect(written).toEqual([2, 3]);
  });

  it("replaces the states that arrive during a slow write, and is on disk when it is disposed of", async () => {
    const written: number[] = [];
    const disk = Promise.withResolvers<void>();
    const write = (state: number) => disk.promise.then(() => void written.push(state));
    {
      await using kept = new KeptState<number>({ write, onError: () => undefined });
      for (const state of [1, 2, 3]) kept.keep(state);
      expect(written).toEqual([]);
      setImmediate(disk.resolve);
    }
    expect(written).toEqual([1, 3]);
  });
});
