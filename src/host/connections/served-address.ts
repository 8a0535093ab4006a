/** Describes an address whose connections this host lists, counts, cuts or watches. */
import type { IpAddress, Prefix } from "../../core/flow/address.ts";
import { createFlowScope, type FlowScope, type PublicAddress } from "../../core/flow/observe.ts";
import type { PortSelection } from "../../core/flow/port.ts";
import { connectionMark, type MarkLayout } from "../dataplane/nft/mark.ts";

export interface ServedAddress {
  /** The address to which clients connect. */
  readonly address: IpAddress;
  /** The address that their packets have at this host. It differs behind a gateway. */
  readonly private: IpAddress;
  /** Tells one move of the address from the next. */
  readonly generation: bigint;
  /** Only connections of these ports count; absent: all. */
  readonly moving?: PortSelection;
  /** Peers in these networks are no clients if the two addresses differ. */
  readonly fabric?: readonly Prefix[];
  /** The source of baton's test packets. */
  readonly probeSource?: IpAddress;
  /** The address has moved away, and the rules mark the connections that this host has opened since. */
  readonly hasMoved?: boolean;
}

/** Sees the connections of the part of the address that moves. */
export function flowScopeOf(address: ServedAddress, marks?: MarkLayout): FlowScope {
  const { moving, fabric = [], probeSource } = address;
  const part = { ...publicAddressOf(address, marks), ...(moving && { ports: moving }) };
  const tests = probeSource === undefined ? [] : [{ address: probeSource, length: 32 }];
  return createFlowScope(new Map([[address.private, part]]), fabric, tests);
}

/** `marks`: leave out connections that the instance has opened since the address moved away. */
export function publicAddressOf(
  { address, generation }: Pick<ServedAddress, "address" | "generation">,
  marks: MarkLayout | undefined,
): PublicAddress {
  if (marks === undefined) return { address, generation };
  return { address, generation, openedSince: { mask: marks.mask, mark: connectionMark(marks, "new", generation) } };
}
