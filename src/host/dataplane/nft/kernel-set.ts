/** Sets with timeouts, which rules write and read without any process. */
import type { FamilyWords } from "./rule-family.ts";

/** Elements in each set of flows. */
export const flowsMax = 262_144;

/** The definition of each kind of key, and its fields in a packet from a client. */
export function keysOf({ addressType: address, saddr, daddr }: FamilyWords) {
  const end = `type ${address} . inet_proto . inet_service; size ${flowsMax}`;
  return {
    address: { type: `type ${address}; size 1024`, fields: daddr },
    service: { type: end, fields: `${daddr} . meta l4proto . th dport` },
    /** The part of a flow that a peer's NAT does not change. */
    client: { type: end, fields: `${saddr} . meta l4proto . th sport` },
    flow: {
      type: `type ${address} . ${address} . inet_proto . inet_service . inet_service; size ${flowsMax}`,
      fields: `${daddr} . ${saddr} . meta l4proto . th sport . th dport`,
    },
    /** Reports are TCP packets, so such a set is one flag for all TCP packets. */
    protocol: { type: "type inet_proto; size 1024", fields: "meta l4proto" },
    notice: { type: `typeof tcp ackseq; size ${flowsMax}`, fields: "tcp ackseq" },
  } as const;
}

/** The matches and statements of one set. */
export interface KernelSet {
  readonly name: string;
  readonly definition: string;
  readonly timeoutMs: number;
  readonly has: string;
  readonly lacks: string;
  /** Adds the key or renews its timeout. All rules must use one timeout for this, or nft can't load a saved ruleset. */
  readonly note: string;
  /** Adds the key if it is missing. The rule ends if the set is full. */
  readonly add: string;
  readonly forget: string;
  /** The same set, with the key from other fields of the packet. */
  by(fields: string): KernelSet;
  lasting(timeoutMs: number): KernelSet;
}

export function kernelSet(name: string, type: string, fields: string, timeoutMs: number): KernelSet {
  const element = `@${name} { ${fields} timeout ${timeoutMs}ms }`;
  return {
    name,
    definition: `${type}; flags dynamic,timeout`,
    timeoutMs,
    has: `${fields} @${name}`,
    lacks: `${fields} != @${name}`,
    note: `update ${element}`,
    add: `add ${element}`,
    forget: `delete @${name} { ${fields} }`,
    by: (others) => kernelSet(name, type, others, timeoutMs),
    lasting: (otherMs) => kernelSet(name, type, fields, otherMs),
  };
}
