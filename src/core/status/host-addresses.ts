/** What an instance knows about its public addresses without a coordinator. Pure. */
import type { IpAddress } from "../flow/address.ts";
import type { AgentAddress } from "../node/state.ts";

export type HostAddressState = "held" | "not-held" | "standby" | "draining" | "in-remap" | "relayed" | "mapped";

export interface HostAddress {
  readonly address: IpAddress;
  readonly state: HostAddressState;
}

export interface InstanceFacts {
  /** From the last state that a leader has sent. */
  readonly ordered: readonly Pick<AgentAddress, "address" | "egress" | "follows" | "onHost">[];
  /** LAN addresses that this host may take over by itself. */
  readonly standbyFor: readonly IpAddress[];
  readonly taken: readonly IpAddress[];
  readonly onDevices: readonly IpAddress[];
}

/** On a LAN, hosts take addresses from each other without a leader. So the devices count there, and not the orders. */
export function hostAddresses({ ordered, standbyFor, taken, onDevices }: InstanceFacts): HostAddress[] {
  const onLan = (address: IpAddress): HostAddressState => (onDevices.includes(address) ? "held" : "not-held");
  const states = new Map<IpAddress, HostAddressState>(standbyFor.map((address) => [address, "standby"]));
  for (const entry of ordered)
    states.set(entry.address, entry.onHost?.announce === "lan" ? onLan(entry.address) : orderedState(entry));
  for (const address of taken) states.set(address, onLan(address));
  return [...states].map(([address, state]) => ({ address, state }));
}

function orderedState({ egress: { kind }, follows }: InstanceFacts["ordered"][number]): HostAddressState {
  if (kind === "channel" || kind === "direct") return "draining";
  if (kind === "relay") return "relayed";
  return kind === "armed" || follows.length > 0 ? "in-remap" : "mapped";
}

/**
 * The addresses that this host serves, although the coordinator of a drain does not know that.
 *
 * `saved`: from the agent's files and the host's interfaces. `mapped`: the addresses that the coordinator knows. The files of a
 * stopped agent may be outdated, so for those addresses only the interfaces count, and only after the moves.
 */
export function overlookedAddresses(
  saved: readonly HostAddress[],
  mapped: readonly IpAddress[],
  moment: "before" | "after",
): IpAddress[] {
  const known = new Set(mapped);
  const counts = ({ address, state }: HostAddress): boolean =>
    known.has(address) ? state === "held" && moment === "after" : state !== "standby" && state !== "not-held";
  return saved.filter(counts).map(({ address }) => address);
}
