/** One request for messages: how it ends, and what it leaves behind. */
import { getEventListeners } from "node:events";
import type { Consumer, JsMsg } from "nats";
import { expect, it, vi } from "vitest";
import { fetchGroups } from "../../../../src/sdk/events/fetch-groups.ts";
import { HeldMessages } from "../../../../src/sdk/events/held-messages.ts";
import { pass, simulateTime } from "./cluster.ts";

function request() {
  simulateTime();
  const [ended, stop, answers] = [Promise.withResolvers<Error | undefined>(), new AbortController(), [] as string[]];
  const messages = { closed: () => ended.promise, stop: vi.fn(() => ended.resolve(undefined)) };
  const fetch = vi.fn(async (_options: { callback(message: object): void }) => messages);
  const arrive = (...sequences: number[]): void => {
    for (const seq of sequences)
      fetch.mock.lastCall?.[0].callback({
        seq,
        nak: () => answers.push(`nak ${seq}`),
        working: () => answers.push(`working ${seq}`),
      });
  };
  return {
    consumer: { fetch } as unknown as Consumer,
    fetch,
    messages,
    arrive,
    answers,
    end: ended.resolve,
    stop,
    signal: stop.signal,
  };
}

const sequencesOf = (step: IteratorResult<readonly JsMsg[]>): number[] =>
  step.done ? [] : step.value.map(({ seq }) => seq);

it("messages that arrive together come as one group, also before the request's error", async () => {
  const { consumer, arrive, end, signal } = request();
  const groups = fetchGroups(consumer, {}, signal);
  const first = groups.next();
  await pass(0);
  arrive(1, 2);
  expect(sequencesOf(await first)).toEqual([1, 2]);
  arrive(3);
  end(new Error("no heartbeat"));
  await pass(0);
  expect(sequencesOf(await groups.next())).toEqual([3]);
  await expect(groups.next()).rejects.toThrow("no heartbeat");
  expect(getEventListeners(signal, "abort")).toEqual([]);
});

it.each(["before", "during"])("an abort %s the wait stops the request, and is thrown", async (when) => {
  const { consumer, messages, stop, signal } = request();
  const next = fetchGroups(consumer, {}, signal).next();
  if (when === "during") await pass(0);
  stop.abort(new Error("stopped"));
  await expect(next).rejects.toThrow("stopped");
  expect(messages.stop).toHaveBeenCalled();
});

it("a replica tells NATS of its present message, and gives back those that have waited for two seconds", async () => {
  const { consumer, arrive, answers, messages, signal } = request();
  {
    using held = new HeldMessages(signal);
    const fetched = held.fetch(consumer, 9);
    const first = fetched.next();
    await pass(0);
    arrive(1, 2);
    await first;
    await pass(1_000);
    expect(answers).toEqual(["working 1"]);
    await pass(1_000);
    expect([answers, messages.stop.mock.calls.length]).toEqual([["working 1", "nak 2", "working 1"], 1]);
    expect((await fetched.next()).done).toBe(true);
  }
  expect([answers.slice(3), getEventListeners(signal, "abort"), vi.getTimerCount()]).toEqual([["nak 1"], [], 0]);
});

it("a replica throws the request's error, and its signal's reason", async () => {
  const { consumer, fetch, end, stop, signal } = request();
  using held = new HeldMessages(signal);
  end(new Error("no heartbeat"));
  await expect(held.fetch(consumer, 1).next()).rejects.toThrow("no heartbeat");
  const aborted = held.fetch(consumer, 1).next();
  stop.abort(new Error("stopped"));
  await expect(aborted).rejects.toThrow("stopped");
  await expect(held.fetch(consumer, 1).next()).rejects.toThrow("stopped");
  expect(fetch).toHaveBeenCalledTimes(2);
});
