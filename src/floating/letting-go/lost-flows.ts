/**
 * The flows that a holder's kernel has let go. The holder's agent finds out where their packets were lost, and names each flow
 * to the peer. The peer's agent then ends it, because nothing else would.
 */
import { type AddressFamily, familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import { fnv1a32 } from "../../core/flow/shard.ts";
import type { Peer } from "../../host/dataplane/floating/layout.ts";
import { peerSet } from "../../host/dataplane/floating/sets.ts";
import { flowsMax } from "../../host/dataplane/nft/kernel-set.ts";
import { viewOf } from "../../host/kernel/netlink/attributes.ts";
import { addressFromRaw } from "../../host/kernel/routing/rtnetlink.ts";
import type { BusyPeer } from "../busy-peers.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import type { Loss } from "./causes.ts";

export interface Notice extends BusyPeer {
  readonly hash: number;
}

const protocols = { tcp: 6, udp: 17 } as const;
/** The most notices for one peer that a call of {@link LostFlows.take} returns. */
const noticesMax = 1_000;
/** How often each notice is sent, because one may be lost. */
const repeats = 2;

const hashOf = (protocol: number, address: IpAddress, port: number, client: IpAddress, clientPort: number): number =>
  fnv1a32(`${protocol} ${address} ${port} ${client} ${clientPort}`);

interface PeerLosses {
  /** Hashes of the flows that the kernel's set had at the last look. */
  seen: ReadonlySet<number>;
  readonly unsent: Pick<Notice, "address" | "hash">[];
}

export class LostFlows {
  readonly #kernelReader: FloatingKernelReader;
  #byPeer = new Map<IpAddress, PeerLosses>();

  constructor(kernelReader: FloatingKernelReader) {
    this.#kernelReader = kernelReader;
  }

  /** Returns the losses since the last call, and the notices to send now. */
  take(peers: readonly Peer[]): { readonly losses: readonly Loss[]; readonly notices: readonly Notice[] } {
    const before = this.#byPeer;
    this.#byPeer = new Map();
    const [losses, notices]: [Loss[], Notice[]] = [[], []];
    for (const peer of peers) {
      const state = before.get(peer.address) ?? { seen: new Set(), unsent: [] };
      this.#byPeer.set(peer.address, state);
      if (this.#kernelReader.ofPeer("losing", peer.address)?.size) losses.push(...this.#read(peer.address, state));
      if (state.unsent.length > 0 && this.#kernelReader.ofPeer("answering", peer.address)?.size)
        notices.push(...state.unsent.splice(0, noticesMax).map((notice) => ({ ...notice, peer })));
    }
    return { losses, notices };
  }

  #read(peer: IpAddress, state: PeerLosses): Loss[] {
    // Each field of a key takes a multiple of four bytes.
    const size = familyOf(peer) === 4 ? 4 : 16;
    const flows = (this.#kernelReader.keysIn(familyOf(peer), peerSet("lost", peer)) ?? []).flatMap((key) => {
      const [address, client] = [0, size].map((at) => addressFromRaw(key.subarray(at, at + size)));
      const rest = viewOf(key.subarray(2 * size));
      if (address === undefined || client === undefined) return [];
      return [{ address, hash: hashOf(rest.getUint8(0), address, rest.getUint16(8), client, rest.getUint16(4)) }];
    });
    const fresh = flows.filter(({ hash }) => !state.seen.has(hash));
    state.seen = new Set(flows.map(({ hash }) => hash));
    for (let round = 0; round < repeats; round++)
      for (const flow of fresh.slice(0, flowsMax - state.unsent.length)) state.unsent.push(flow);
    return [...Map.groupBy(fresh, ({ address }) => address)].map(([address, { length: count }]) => ({
      address,
      peer,
      count,
      cause: this.#causeOf(address, peer),
    }));
  }

  #causeOf(address: IpAddress, peer: IpAddress): Loss["cause"] {
    if (!this.#kernelReader.ofPeer("answering", peer)?.has(address)) return "peer-dead";
    if (this.#kernelReader.ofPeer("probe_back", peer)?.has(address)) return "peer-filter";
    return this.#kernelReader.ofPeer("probe_left", peer)?.has(address) ? "network" : "own-firewall";
  }
}

/** The hashes of the flows that a holder has named in its notices. */
export function readNotices(kernelReader: FloatingKernelReader, family: AddressFamily): number[] {
  return kernelReader.keysIn(family, "notices")?.map((key) => viewOf(key).getUint32(0)) ?? [];
}

export function noticeOf({ protocol, address, port, peer, peerPort }: FlowKey): number {
  return hashOf(protocols[protocol], address, port, peer, peerPort);
}
