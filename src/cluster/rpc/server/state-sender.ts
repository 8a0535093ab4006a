/**
 * Sends desired states to one node, at the node's pace.
 *
 * Each state is complete, so only the newest one is kept while the stream is full. A node that stops reading
 * costs what the stream buffers, and one state. Gateways get the differences from what they were sent last, and what
 * changes within {@link paceMs} together. Receipts that are due go before the next state.
 */

import { type DueReceipts, noWatermark, takeReceipts } from "../../../core/node/receipts.ts";
import { NodeDirective } from "../../gen/baton/v1/node.ts";
import { agentDirectiveBytes } from "../codec/agent-state-bytes.ts";
import { type DesiredGateway, gatewayChangeParts } from "../codec/gateway-change-codec.ts";
import { type DesiredState, desiredStateToProto } from "../codec/node-codec.ts";
import { receiptsToProto } from "../codec/receipt-codec.ts";

/** Shortest time between two states of a gateway. Every remap changes the gateways' states five times. */
const paceMs = 25;
/** The same if a mapping has changed, because a switch waits for that. */
const flipPaceMs = 2;

export interface StateStream {
  readonly writableNeedDrain: boolean;
  /** Takes an encoded NodeDirective. */
  write(directive: Uint8Array): boolean;
  on(event: "drain", listener: () => void): unknown;
}

export class StateSender implements Disposable {
  readonly #stream: StateStream;
  readonly #takesChanges: boolean;
  #next: DesiredState | undefined;
  /** The last state that a gateway was sent whole, or by changes. */
  #sent: DesiredGateway | undefined;
  /** Parts of a change that are still to be sent. */
  #parts: Iterator<Uint8Array> | undefined;
  #receipts: (DueReceipts & { readonly addresses: Set<string> }) | undefined;
  #soon: NodeJS.Immediate | undefined;
  #timer: NodeJS.Timeout | undefined;
  #sentAtMs = Number.NEGATIVE_INFINITY;

  constructor(stream: StateStream, takesChanges: boolean) {
    this.#stream = stream;
    this.#takesChanges = takesChanges;
    stream.on("drain", () => this.#flush());
  }

  send(desired: DesiredState): void {
    this.#next = desired;
    this.#flush();
  }

  sendReceipts(due: DueReceipts): void {
    const addresses = this.#receipts?.addresses ?? new Set<string>();
    for (const address of due.addresses) addresses.add(address);
    this.#receipts = { ...due, addresses, reset: due.reset || this.#receipts?.reset === true };
    // A state may follow at once, and sets the pace for both.
    this.#flushSoon();
  }

  /** Sends what is waiting, if the stream has room. */
  finish(): void {
    this.#sentAtMs = Number.NEGATIVE_INFINITY;
    this.#flush();
    this[Symbol.dispose]();
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer);
    clearImmediate(this.#soon);
    this.#next = undefined;
    this.#parts = undefined;
    this.#receipts = undefined;
  }

  #flush(): void {
    if (this.#stream.writableNeedDrain) return;
    if (this.#parts !== undefined) {
      this.#writePart(this.#parts);
      return;
    }
    const next = this.#next;
    if (next?.kind !== "gateway") {
      if (!this.#writeReceipts() || next === undefined) return;
      this.#next = undefined;
      this.#stream.write(whole(next));
      return;
    }
    clearTimeout(this.#timer);
    const flips = next.state.mappings !== this.#sent?.state.mappings;
    const waitMs = this.#sentAtMs + (flips ? flipPaceMs : paceMs) - performance.now();
    if (waitMs > 0) {
      this.#timer = setTimeout(() => this.#flush(), waitMs);
      return;
    }
    if (!this.#writeReceipts()) return;
    this.#next = undefined;
    this.#sentAtMs = performance.now();
    if (this.#takesChanges) this.#writePart(changes(this.#sent, next));
    else this.#stream.write(whole(next));
    this.#sent = next;
  }

  /** Writes one message. Returns true if no receipts are left. */
  #writeReceipts(): boolean {
    const due = this.#receipts;
    if (due === undefined) return true;
    const receipts = takeReceipts(due.addresses, due.read);
    const more = due.addresses.size > 0;
    const value = receiptsToProto({ receipts, watermark: more ? noWatermark : due.watermark, reset: due.reset, more });
    this.#receipts = more ? { ...due, reset: false } : undefined;
    this.#stream.write(directiveBytes({ $case: "receipts", value }));
    if (more) this.#flushSoon();
    return !more;
  }

  #flushSoon(): void {
    this.#soon ??= setImmediate(() => {
      this.#soon = undefined;
      this.#flush();
    });
  }

  /** One part in each turn of the event loop. */
  #writePart(parts: Iterator<Uint8Array>): void {
    const part = parts.next();
    this.#parts = part.done === true ? undefined : parts;
    if (part.done !== true) this.#stream.write(part.value);
    setImmediate(() => this.#flush());
  }
}

export function directiveBytes(directive: NodeDirective["directive"]): Uint8Array {
  return NodeDirective.encode({ directive }).finish();
}

function whole(desired: DesiredState): Uint8Array {
  if (desired.kind === "agent") return agentDirectiveBytes(desired.fence, desired.state);
  return directiveBytes({ $case: "state", value: desiredStateToProto(desired) });
}

function* changes(base: DesiredGateway | undefined, next: DesiredGateway): Generator<Uint8Array> {
  for (const value of gatewayChangeParts(base, next)) yield directiveBytes({ $case: "gatewayChange", value });
}
