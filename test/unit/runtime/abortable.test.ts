import { getEventListeners } from "node:events";
import { expect, test } from "vitest";
import { abortable } from "../../../src/runtime/abortable.ts";

test.each([0, 1])("work ends with the reason of signal %d, and leaves no listener at any", async (index) => {
  const ends = [new AbortController(), new AbortController()];
  const signals = ends.map(({ signal }) => signal);
  const never = new Promise(() => undefined);
  const waiting = abortable(never, ...signals);
  ends[index]?.abort(new Error("stop"));
  await expect(waiting).rejects.toThrow("stop");
  await expect(abortable(never, ...signals)).rejects.toThrow("stop");
  expect(signals.flatMap((signal) => getEventListeners(signal, "abort"))).toEqual([]);
});
