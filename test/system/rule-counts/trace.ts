/**
 * Reads the kernel's trace of nftables, and counts the rules that it has evaluated for a packet.
 *
 * The trace leaves out rules that don't match. But it names the rule at which a packet leaves a chain, or says that the packet has
 * reached the chain's end. The kernel has evaluated every rule up to there.
 */
import { messageFlag } from "../../../src/host/kernel/libc.ts";
import {
  type Attributes,
  decodeAttributes,
  decodeMessages,
  viewOf,
} from "../../../src/host/kernel/netlink/attributes.ts";
import { datagramBytes, NetlinkSocket, netlinkFamily } from "../../../src/host/kernel/netlink/netlink.ts";
import { nftHeaderBytes, nftMessage } from "../../../src/host/kernel/nftables/nft-message.ts";

/** The tables of this name start the trace of a packet, each with one rule. They are not counted. */
export const tracerTable = "tracer";

/** One pass of a packet through a chain. */
export interface Visit {
  readonly table: string;
  readonly chain: string;
  readonly rules: number;
}

/** From linux/netfilter/nf_tables.h. Rules and trace events have the first three fields in common. */
const field = { table: 1, chain: 2, handle: 3, type: 4, verdict: 5 } as const;
const verdictCodeField = 1;
const policyEvent = 1;
/** A verdict from 0 on ends the packet's way through the hook. */
const verdicts = { continue: -1, jump: -3, return: -5 } as const;
const traceGroup = 9;

interface Place {
  /** Family, table and chain. */
  readonly key: string;
  readonly handle: bigint | undefined;
  readonly attributes: Attributes;
}

/** Belongs to the network namespace in which the thread creates it. */
export class Trace implements Disposable {
  readonly #events = new NetlinkSocket(netlinkFamily.netfilter, { groups: [traceGroup] });
  readonly #requests = new NetlinkSocket(netlinkFamily.netfilter);
  readonly #buffer = new Uint8Array(datagramBytes);

  /** The packets since the last call, each with its chains in the order in which it has left them. */
  take(): Visit[][] {
    const rules = this.#requests.dump(nftMessage.getRule, new Uint8Array(nftHeaderBytes));
    const chains = Map.groupBy(
      rules.map(({ payload }) => placeOf(payload)),
      ({ key }) => key,
    );
    const packets: Visit[][] = [];
    /** The visits of the chains that have jumped. They count unless the packet returns there. */
    const jumps = new Map<string, Visit>();
    for (const { key, handle, attributes } of this.#read()) {
      const [table = "", chain = ""] = [attributes.text(field.table), attributes.text(field.chain)];
      if (table === tracerTable) {
        if (handle !== undefined) packets.push([]);
        continue;
      }
      const verdict = verdictOf(attributes);
      if (verdict === verdicts.continue) continue;
      const all = chains.get(key) ?? [];
      const position = all.findIndex((rule) => rule.handle === handle);
      if (handle !== undefined && position < 0) throw new Error(`the chain ${chain} has changed during the trace`);
      const rules = handle === undefined ? all.length : position + 1;
      const visit = { table: table.trimEnd(), chain: chain.trimEnd(), rules };
      const visits = packets.pop();
      if (visits !== undefined) packets.push([...visits.filter((one) => one !== jumps.get(key)), visit]);
      jumps.delete(key);
      if (verdict === verdicts.jump) jumps.set(key, visit);
      if (verdict >= 0) jumps.clear();
    }
    return packets;
  }

  [Symbol.dispose](): void {
    this.#events[Symbol.dispose]();
    this.#requests[Symbol.dispose]();
  }

  *#read(): Generator<Place> {
    for (;;) {
      const received = this.#events.receive(this.#buffer, messageFlag.dontWait);
      if (received === "empty") return;
      if (received === "overflow") throw new Error("the kernel has dropped a part of the trace");
      for (const { payload } of decodeMessages(this.#buffer.slice(0, received)) ?? []) yield placeOf(payload);
    }
  }
}

function placeOf(payload: Uint8Array): Place {
  const attributes = decodeAttributes(payload.subarray(nftHeaderBytes));
  if (attributes === undefined) throw new Error("a message of nftables is malformed");
  const handle = attributes.bytes(field.handle);
  return {
    key: `${payload[0]} ${attributes.text(field.table)} ${attributes.text(field.chain)}`,
    handle: handle && viewOf(handle).getBigUint64(0),
    attributes,
  };
}

/** The event for the end of a chain names no rule. Its type differs between kernels. */
function verdictOf(event: Attributes): number {
  if (!event.has(field.handle)) return event.be32(field.type) === policyEvent ? verdicts.continue : verdicts.return;
  return (event.nested(field.verdict)?.be32(verdictCodeField) ?? 0) | 0;
}
