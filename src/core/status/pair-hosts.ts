/** The rows of `baton status` for a host without a cluster and for its peers. Pure. */
import type { Finding } from "./findings.ts";
import type { HostRow, HostState } from "./hosts.ts";
import { listed } from "./words.ts";

/** What this host knows about one floating address. */
export interface PairAddress {
  readonly address: string;
  readonly holdsHere: boolean;
  /** The peers that hold it. */
  readonly holders: readonly string[];
  /** This host is drained. */
  readonly drained?: boolean;
  readonly connectionsHere: number;
  readonly peers: readonly { readonly address: string; readonly healthy: boolean; readonly drained?: boolean }[];
}

/** This host first. A peer is known only by its address. `withoutMover`: the names of the rows whose keepalived has stopped. */
export function pairHostsOf(addresses: readonly PairAddress[], withoutMover: readonly string[]): HostRow[] {
  const row = (name: string, holds: (one: PairAddress) => boolean, found: readonly (HostState | false)[]): HostRow => {
    const held = addresses.filter(holds).map(({ address }) => address);
    const states = [withoutMover.includes(name) && ("partly-down" as const), ...found].filter(
      (state) => state !== false,
    );
    const roles = [held.length > 0 ? "holder" : "standby"];
    return { name, roles, states: states.length > 0 ? states : ["up"], versions: [], addresses: held };
  };
  const peers = Map.groupBy(
    addresses.flatMap((one) => one.peers),
    ({ address }) => address,
  );
  return [
    row("this host", ({ holdsHere }) => holdsHere, [ownDrainState(addresses)]),
    ...Array.from(peers, ([peer, views]) =>
      row(peer, ({ holders }) => holders.includes(peer), [
        views.some(({ healthy }) => !healthy) && "trouble",
        views.some(({ drained }) => drained) &&
          (addresses.some(({ holders }) => holders.includes(peer)) ? "draining" : "drained"),
      ]),
    ),
  ];
}

/** Only `baton drain` says that a host may be switched off, because that takes further checks. */
export function pairDrainNotes(addresses: readonly PairAddress[]): Finding[] {
  if (ownDrainState(addresses) !== "draining") return [];
  const held = addresses.filter(({ holdsHere }) => holdsHere).map(({ address }) => address);
  const reason = held.length > 0 ? `it still holds ${listed(held)}` : "it still has connections";
  const text = `Don't switch this drained host off: ${reason}.`;
  return [{ id: "still-draining", severity: "note", text, next: "baton drain  waits until you can" }];
}

function ownDrainState(addresses: readonly PairAddress[]): HostState | false {
  if (!addresses.some(({ drained }) => drained)) return false;
  return addresses.some(({ holdsHere, connectionsHere }) => holdsHere || connectionsHere > 0) ? "draining" : "drained";
}
