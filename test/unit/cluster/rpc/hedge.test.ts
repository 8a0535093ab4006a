import { describe, expect, test } from "vitest";
import { hedge } from "../../../../src/cluster/rpc/client/hedge.ts";

const signal = AbortSignal.timeout(30_000);
const delayMs = 10;
const never = (stop: AbortSignal): Promise<never> =>
  new Promise((_, reject) => stop.addEventListener("abort", () => reject(stop.reason)));

describe("hedging", () => {
  test("returns the first server's answer and asks no other server", async () => {
    let asked = 0;
    const second = async (): Promise<string> => {
      asked++;
      return "second";
    };
    expect(await hedge([async () => "first", second], { signal, delayMs })).toBe("first");
    expect(asked).toBe(0);
  });

  test("asks the second server if the first does not answer, and then aborts the first call", async () => {
    let stopped = false;
    const silent = (stop: AbortSignal): Promise<string> => {
      stop.addEventListener("abort", () => {
        stopped = true;
      });
      return never(stop);
    };
    expect(await hedge([silent, async () => "second"], { signal, delayMs })).toBe("second");
    expect(stopped).toBe(true);
  });

  test("asks the second server immediately if the first fails", async () => {
    const failing = async (): Promise<string> => {
      throw new Error("down");
    };
    expect(await hedge([failing, async () => "second"], { signal, delayMs: 60_000 })).toBe("second");
  });

  test("accepts the first server's answer after the second was asked", async () => {
    const late = Promise.withResolvers<string>();
    const second = (stop: AbortSignal): Promise<string> => {
      late.resolve("first");
      return never(stop);
    };
    expect(await hedge([() => late.promise, second], { signal, delayMs })).toBe("first");
  });

  test("returns a poor answer only if there is no better one", async () => {
    const isGood = (answer: string): boolean => answer !== "unknown";
    const poor = async (): Promise<string> => "unknown";
    expect(await hedge([poor, async () => "known"], { signal, delayMs, isGood })).toBe("known");
    expect(await hedge([poor, poor], { signal, delayMs, isGood })).toBe("unknown");
  });

  test("passes an answer that came too late to `discard`", async () => {
    const late = Promise.withResolvers<string>();
    const discarded = Promise.withResolvers<string>();
    const options = { signal, delayMs, discard: discarded.resolve };
    expect(await hedge([() => late.promise, async () => "second"], options)).toBe("second");
    late.resolve("first");
    expect(await discarded.promise).toBe("first");
  });

  test("throws the last error if no server answers, and the abort reason if it is aborted", async () => {
    const failing = async (): Promise<string> => {
      throw new Error("down");
    };
    await expect(hedge([failing, failing], { signal, delayMs })).rejects.toThrow("down");
    await expect(hedge([], { signal, delayMs })).rejects.toThrow("no server");
    const stop = new AbortController();
    const waiting = expect(hedge([never], { signal: stop.signal, delayMs })).rejects.toThrow("enough");
    stop.abort(new Error("enough"));
    await waiting;
  });
});
