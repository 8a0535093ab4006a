/** Turns what a host knows of its floating addresses into the console's rows. Pure. */
import type { FlowGroups } from "../../../src/core/api/drain.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { estimateEnd, withSample } from "../../../src/core/remap/drain-estimate.ts";
import type { Busy } from "../../../src/floating/drain/progress.ts";
import { closedOf, lostOf, type RecordedMove, survivedOf } from "../../../src/floating/history/moves.ts";
import type { PeerView } from "../../../src/floating/survey.ts";
import type { FloatingRow, InstanceRow, MoveRow, Tables } from "../model/tables.ts";

export interface HostFacts {
  readonly name: string;
  readonly version: string;
  readonly nowMs: number;
  /** Has every address. */
  readonly peers: ReadonlyMap<IpAddress, readonly PeerView[]>;
  /** What `baton floating wait` waits for. */
  readonly busy: readonly Busy[];
  /** Of the addresses that have moved away. */
  readonly groups: ReadonlyMap<IpAddress, FlowGroups>;
  readonly moves: readonly RecordedMove[];
}

export type PairTables = Pick<Tables, "instances" | "floating" | "connections" | "moves">;

/** `before`: the last rows of the moves, whose curves go on. */
export function tablesOfPair(facts: HostFacts, before: Tables["moves"]): PairTables {
  const addresses = [...facts.peers.keys()];
  const moves = facts.moves.map((move) => moveRow(move, facts, before));
  return {
    instances: new Map(hostRows(facts).map((row) => [row.name, row])),
    floating: new Map(addresses.map((address) => [address, floatingRow(address, facts)])),
    connections: new Map(addresses.map((address) => [address, { [facts.name]: countAt(address, facts) }])),
    moves: new Map(moves.map((row) => [row.id, row])),
  };
}

function countAt(address: IpAddress, { busy }: HostFacts): number {
  const { tcp = 0, udp = 0 } = busy.find((one) => one.address === address) ?? {};
  return tcp + udp;
}

function hostRows({ name, version, peers }: HostFacts): readonly InstanceRow[] {
  const byPeer = Map.groupBy([...peers.values()].flat(), ({ address }) => address);
  const common = { connected: true, privateAddresses: [] };
  const others = Array.from(byPeer, ([address, views]): InstanceRow => {
    const channel = views[0]?.channel;
    const troubles = [...new Set(views.flatMap(({ trouble }) => trouble?.found ?? []))];
    const peer = { roles: [...new Set(views.map(({ role }) => role))], ...(channel && { channel }) };
    return { ...common, name: address, version: "", troubles, peer };
  });
  return [{ ...common, name, version }, ...others];
}

function floatingRow(address: IpAddress, facts: HostFacts): FloatingRow {
  const { holdsHere: holds = false, stillAddressed = false } = facts.busy.find((one) => one.address === address) ?? {};
  const own = { instance: facts.name, holds, connectionsLeft: holds ? 0 : countAt(address, facts), stillAddressed };
  const peers = facts.peers.get(address) ?? [];
  const others = peers.map((peer) => ({ instance: peer.address, holds: peer.role === "holder", connectionsLeft: 0 }));
  return { address, hosts: [own, ...others] };
}

/** The count of an open drain is the kernel's, because the history is current only while the agent runs. */
function moveRow(noted: RecordedMove, facts: HostFacts, before: Tables["moves"]): MoveRow {
  const { address, state, peer, atMs, endedAtMs } = noted;
  const id = `${atMs.toString(36)}-${address}`;
  const busy = state === "draining" ? facts.groups.get(address) : undefined;
  const remaining = busy === undefined ? noted.remaining : countAt(address, facts);
  const move = { ...noted, remaining, connections: Math.max(noted.connections, remaining) };
  const [source, target] = state === "arrived" ? [peer, facts.name] : [facts.name, peer];
  const { ended: _ended, interrupted: _interrupted, ...plain } = move;
  const row = { ...plain, ...closedOf(move), id, source, target, survived: survivedOf(move), lost: lostOf(move) };
  const seen = before.get(id)?.samples ?? [];
  const last = { atMs: endedAtMs ?? facts.nowMs, remaining, newAtTarget: 0 };
  if (busy === undefined) {
    const earlier = seen.filter((sample) => sample.atMs < last.atMs);
    return { ...row, samples: endedAtMs === undefined || earlier.length === 0 ? earlier : [...earlier, last] };
  }
  const samples = withSample(seen.length > 0 ? seen : [last], last);
  const estimate = estimateEnd(samples, facts.nowMs);
  return { ...row, samples, ...(remaining > 0 && { busy }), ...(estimate && { estimate }) };
}
