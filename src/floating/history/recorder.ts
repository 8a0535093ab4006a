/** Notes in the history what the agent knows of its roles and its losses. */

import type { IpAddress } from "../../core/flow/address.ts";
import type { EndWatch } from "../../host/connections/end-watch.ts";
import { type FloatingAddress, peersOf } from "../../host/dataplane/floating/layout.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import type { Loss } from "../letting-go/causes.ts";
import type { Roles } from "../roles.ts";
import { type HistoryFile, lookTime } from "./history-file.ts";
import { MoveEnds } from "./move-ends.ts";
import type { Look } from "./moves.ts";

/** For each address, a peer that has reported that it holds the address. */
export function holdingPeers(
  kernelReader: FloatingKernelReader,
  addresses: readonly FloatingAddress[],
): ReadonlyMap<IpAddress, IpAddress> {
  return new Map(
    peersOf(addresses).flatMap((peer) =>
      Array.from(kernelReader.ofPeer("holding", peer) ?? [], (address) => [address, peer]),
    ),
  );
}

export class MoveRecorder {
  readonly #file: HistoryFile;
  readonly #kernelReader: FloatingKernelReader;
  readonly #roles: Roles;
  readonly #clock: Clock;
  readonly #ends: MoveEnds;

  constructor(file: HistoryFile, kernelReader: FloatingKernelReader, roles: Roles, ends: EndWatch, clock: Clock) {
    this.#clock = clock;
    this.#file = file;
    this.#kernelReader = kernelReader;
    this.#roles = roles;
    this.#ends = new MoveEnds(ends);
  }

  /** @param countedMs the monotonic time before the roles' last update */
  noteRoles(addresses: readonly FloatingAddress[], countedMs: number): void {
    const roles = this.#roles;
    const { atMs, uptimeMs } = lookTime();
    const time = { atMs, uptimeMs: Math.floor(uptimeMs - (this.#clock.monotonicMs() - countedMs)) };
    const peers = holdingPeers(this.#kernelReader, addresses);
    const lookAt = (entry: FloatingAddress): Look => {
      const { address } = entry;
      const holds = roles.of(address) === "holder" && !roles.isBypassed(address);
      const isResting = !holds && this.#kernelReader.isResting(entry);
      return {
        kind: "look",
        address,
        holds,
        isResting,
        peer: peers.get(address),
        remaining: roles.left(address),
        ...time,
      };
    };
    const looks = addresses.map(lookAt);
    const tallies = looks.flatMap(({ address, holds }) => (holds ? [] : (roles.tally(address) ?? [])));
    const draining = new Map(tallies.map((tally) => [tally.entry.address, tally]));
    // A look may begin another move.
    this.#file.note([...this.#ends.collect(draining), ...looks, ...this.#ends.begin(draining)]);
  }

  noteLosses(losses: readonly Loss[]): void {
    this.#file.note(losses.map(({ address, count }) => ({ kind: "letGo", address, count })));
  }
}
