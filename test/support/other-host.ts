/** Another host that asks a coordinator for the name of a fake agent. */
import type { NodeListener, NodeStream } from "../../src/cluster/rpc/server/node-stream.ts";
import type { Coordinator } from "../../src/coordinator/coordinator.ts";
import type { DetailedError } from "../../src/core/api/error.ts";
import type { NodeHello } from "../../src/core/node/status.ts";
import { FakeNode } from "./fake-node.ts";

/** All have another network card and kernel than the original. */
export const otherHostKinds = [
  /** It has another IP address, and the original's configuration. */
  "unchanged",
  /** It has another IP address, which its configuration names. */
  "corrected",
  /** It has the original's IP address. */
  "same-address",
] as const;
export type OtherHostKind = (typeof otherHostKinds)[number];

export function helloOfOtherHost(original: FakeNode, kind: OtherHostKind): NodeHello {
  const other = Object.assign(new FakeNode(original.name, "agent", 99), { boot: 1_000, kernel: 1_000 });
  if (kind === "same-address") Object.assign(other, { ownAddresses: original.ownAddresses });
  return { ...other.hello(), ...(kind === "unchanged" && { privateAddresses: original.ownAddresses }) };
}

/** Calls back once: with the refusal, or without one if the host has got the name. Then the stream ends. */
export function askForName(
  coordinator: Coordinator,
  hello: NodeHello,
  onAnswer: (refusal?: DetailedError) => void,
): void {
  let listener: NodeListener | undefined;
  let isAnswered = false;
  const answer = (refusal?: DetailedError): void => {
    if (isAnswered) return;
    isAnswered = true;
    onAnswer(refusal);
    queueMicrotask(() => listener?.closed());
  };
  const ignore = (): void => undefined;
  const stream: NodeStream = {
    ...{ welcome: ignore, send: ignore, watch: ignore, sendReceipts: ignore, askReceipts: ignore },
    pace: () => answer(),
    end: answer,
  };
  const greeting = coordinator.greet(hello, stream);
  if (greeting.kind === "refused") answer(greeting.error);
  else listener = greeting.listener;
}
