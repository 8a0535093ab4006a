/**
 * The coordinator's end of NodeService.Connect. The node sends a hello and then statuses, and the coordinator sends
 * states. An invalid message ends the stream, and the node reconnects.
 */

import { Metadata, type ServerDuplexStream } from "@grpc/grpc-js";
import type { DetailedError } from "../../../core/api/error.ts";
import type { OwnerAnswer } from "../../../core/api/owner.ts";
import type { FlowKey } from "../../../core/flow/flow.ts";
import type { DueReceipts, Receipts } from "../../../core/node/receipts.ts";
import type { WatchOrder } from "../../../core/node/state.ts";
import type { NodeHello, NodeStatus } from "../../../core/node/status.ts";
import type { TestOutcome, TestQuery } from "../../../core/serving/test-connections.ts";
import { type NodeReport, NodeServiceService, type TryAnswer } from "../../gen/baton/v1/node.ts";
import type { LookupOwnersResponse } from "../../gen/baton/v1/owner.ts";
import { toServiceError } from "../codec/errors.ts";
import { decode } from "../codec/fields.ts";
import type { DesiredState } from "../codec/node-codec.ts";
import { ownerQueryToProto, readOwners } from "../codec/owner-codec.ts";
import { receiptsFromProto } from "../codec/receipt-codec.ts";
import { helloFromProto, statusFromProto } from "../codec/report-codec.ts";
import { testOutcomesFromProto, testQueryToProto } from "../codec/test-connection-codec.ts";
import { watchToProto } from "../codec/watch-order-codec.ts";
import type { Service } from "./server.ts";
import { directiveBytes, StateSender } from "./state-sender.ts";

/** How a node should watch its connection; see Pace in node.proto. */
export interface NodePace {
  readonly heardWithinMs: number;
  readonly reconnectWithinMs: number;
}

type OnOutcomes = (outcomes: readonly TestOutcome[]) => void;

/** Sends to the node. */
export interface NodeStream {
  /** Tells the node that it is connected. */
  welcome(): void;
  send(desired: DesiredState): void;
  pace(pace: NodePace): void;
  watch(order: WatchOrder): void;
  /** The receipts arrive before every state that is sent later. */
  sendReceipts(due: DueReceipts): void;
  /** Asks the node for all its receipts. */
  askReceipts(onPart: (part: Receipts) => void): void;
  /** Asks an agent which of these connections its host has. Ask again only after the answers. */
  askOwners?(keys: readonly FlowKey[], onAnswers: (answers: readonly OwnerAnswer[]) => void): void;
  /** Asks an agent to test ports. Dispose of the result after the answer, or to stop waiting for it. */
  askTests?(query: TestQuery, onOutcomes: OnOutcomes): Disposable;
  /** Ends the stream with an error. NOT_LEADER with the detail `leader` redirects the node to the leader. */
  end(error: DetailedError): void;
}

/** Receives from the node. */
export interface NodeListener {
  status(status: NodeStatus): void;
  /** Called once when the stream has ended, whichever side ended it. */
  closed(): void;
}

export type Greeting =
  /** The node hears nothing until it is welcomed or the stream ends. */
  | { readonly kind: "waits"; readonly listener: NodeListener }
  | { readonly kind: "refused"; readonly error: DetailedError };

export type Greet = (hello: NodeHello, stream: NodeStream) => Greeting;

export function nodeService(greet: Greet): Service {
  const responseSerialize = ({ buffer, byteOffset, length }: Uint8Array): Buffer =>
    Buffer.from(buffer, byteOffset, length);
  return [
    { connect: { ...NodeServiceService.connect, responseSerialize } },
    { connect: (call: Call) => serve(call, greet) },
  ];
}

/** Its responses are encoded NodeDirectives. */
type Call = ServerDuplexStream<NodeReport, Uint8Array>;

/** Matches the answers about test connections to their queries. */
function openTests(write: (bytes: Uint8Array) => void): {
  ask(query: TestQuery, onOutcomes: OnOutcomes): Disposable;
  take(answer: TryAnswer): void;
} {
  const waiting = new Map<number, OnOutcomes>();
  let lastId = 0;
  return {
    ask(query, onOutcomes) {
      const id = ++lastId;
      waiting.set(id, onOutcomes);
      write(directiveBytes({ $case: "tryQuery", value: testQueryToProto(id, query) }));
      return { [Symbol.dispose]: () => waiting.delete(id) };
    },
    take: (answer) => waiting.get(answer.id)?.(testOutcomesFromProto(answer)),
  };
}

function serve(call: Call, greet: Greet): void {
  let listener: NodeListener | undefined;
  let ended = false;
  let states: StateSender | undefined;
  let onReceipts: ((part: Receipts) => void) | undefined;
  let onOwners: ((response: LookupOwnersResponse) => void) | undefined;
  const tests = openTests((bytes) => ended || call.write(bytes));
  const close = (): void => {
    ended = true;
    states?.[Symbol.dispose]();
    listener?.closed();
    listener = undefined;
  };
  const stream: NodeStream = {
    // The node learns now that it is welcome, though there may be no order for it for a long time.
    welcome() {
      if (!ended) call.sendMetadata(new Metadata());
    },
    send(desired) {
      if (!ended) states?.send(desired);
    },
    pace(value) {
      if (!ended && !call.writableNeedDrain) call.write(directiveBytes({ $case: "pace", value }));
    },
    watch(order) {
      if (!ended) call.write(directiveBytes({ $case: "watch", value: watchToProto(order) }));
    },
    sendReceipts(due) {
      if (!ended) states?.sendReceipts(due);
    },
    askReceipts(onPart) {
      onReceipts = onPart;
      if (!ended) call.write(directiveBytes({ $case: "showReceipts", value: {} }));
    },
    askOwners(keys, onAnswers) {
      onOwners = (response) => {
        onOwners = undefined;
        const answers = decode(() => readOwners(response, keys.length));
        onAnswers(answers.ok ? answers.value : []);
      };
      if (!ended) call.write(directiveBytes({ $case: "ownerQuery", value: ownerQueryToProto({ keys, fresh: true }) }));
    },
    askTests: tests.ask,
    end(error) {
      if (ended) return;
      states?.finish();
      close();
      call.emit("error", toServiceError(error));
    },
  };
  const refuse = (message: string): void => stream.end({ code: "INVALID_ARGUMENT", message });
  call.on("data", ({ report }) => {
    if (ended || report === undefined) return;
    if (report.$case === "status") {
      const status = statusFromProto(report.value);
      if (!status.ok) return refuse(status.error);
      if (listener === undefined) return refuse("a node must send its hello before its first status");
      return listener.status(status.value);
    }
    if (report.$case === "owners") return onOwners?.(report.value);
    if (report.$case === "tries") return tests.take(report.value);
    if (report.$case === "receipts") {
      const part = receiptsFromProto(report.value);
      if (!part.ok) return refuse(part.error);
      return onReceipts === undefined ? refuse("a node must send receipts only on request") : onReceipts(part.value);
    }
    const hello = helloFromProto(report.value);
    if (!hello.ok) return refuse(hello.error);
    if (listener !== undefined) return refuse("a node must send only one hello");
    states = new StateSender(call, hello.value.takesChanges === true);
    const greeting = greet(hello.value, stream);
    if (greeting.kind === "refused") return stream.end(greeting.error);
    listener = greeting.listener;
  });
  call.once("cancelled", close);
  call.once("error", close);
  call.once("end", () => {
    close();
    call.end();
  });
}
