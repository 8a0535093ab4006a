/** Nodes between their hello and the coordinator's answer. */

import { expect, onTestFinished, test, vi } from "vitest";
import { WaitingNodes } from "../../../src/coordinator/nodes/waiting-nodes.ts";
import { emptyStatus, type NodeHello } from "../../../src/core/node/status.ts";
import { systemClock } from "../../../src/runtime/clock.ts";

function open(connectMs = 0) {
  const calls: string[] = [];
  const reconciler = {
    connect({ name }: NodeHello) {
      const endMs = performance.now() + connectMs;
      while (performance.now() < endMs);
      calls.push(`connect ${name}`);
    },
    report: (name: string) => void calls.push(`report ${name}`),
    disconnect: (name: string) => void calls.push(`disconnect ${name}`),
  };
  const election = { winner: "nobody" as "nobody" | "self" | "other" };
  const waiting = new WaitingNodes({
    clock: systemClock,
    leader: () => (election.winner === "self" ? reconciler : undefined),
    refusal: () => ({ error: { code: "NOT_LEADER", message: election.winner }, final: election.winner === "other" }),
  });
  const end = new AbortController();
  const running = waiting.run(end.signal);
  onTestFinished(() => {
    end.abort();
    return running;
  });
  const greet = (name: string) => {
    const stream = {
      welcome: () => void calls.push(`welcome ${name}`),
      end: ({ message }: { message: string }) => void calls.push(`end ${name}: ${message}`),
      send() {},
      pace() {},
      sendReceipts() {},
      askReceipts() {},
      watch() {},
    };
    const greeting = waiting.greet({ name } as NodeHello, stream);
    if (greeting.kind === "refused") throw new Error(greeting.error.message);
    return greeting.listener;
  };
  return { calls, election, greet };
}

test("a new leader gets the nodes that still wait, in their order and with their newest status", async () => {
  const { calls, election, greet } = open();
  const [a, b] = [greet("a"), greet("b"), greet("c")];
  a.status(emptyStatus);
  a.status(emptyStatus);
  b.closed();
  election.winner = "self";
  await vi.waitFor(() => expect(calls).toEqual(["welcome a", "connect a", "report a", "welcome c", "connect c"]));
  a.status(emptyStatus);
  a.closed();
  expect(calls.slice(-2)).toEqual(["report a", "disconnect a"]);
});

test("nodes are sent away when another coordinator wins", async () => {
  const { calls, election, greet } = open();
  greet("a");
  election.winner = "other";
  await vi.waitFor(() => expect(calls).toEqual(["end a: other"]));
  greet("b");
  await vi.waitFor(() => expect(calls).toEqual(["end a: other", "end b: other"]));
});

test("a leader lets other work run between nodes that arrive at once", async () => {
  const { calls, election, greet } = open(5);
  election.winner = "self";
  for (const name of ["a", "b", "c"]) greet(name);
  while (!calls.includes("connect c")) {
    const before = calls.length;
    await new Promise(setImmediate);
    expect(calls.slice(before).filter((call) => call.startsWith("connect")).length).toBeLessThan(2);
  }
});
