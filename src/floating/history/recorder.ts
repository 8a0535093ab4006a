/** Notes in the history what the agent knows of its roles and its losses. */

import type { IpAddress } from "../../core/flow/address.ts";
import { type FloatingAddress, peersOf } from "../../host/dataplane/floating/layout.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import type { Loss } from "../letting-go/causes.ts";
import type { Roles } from "../roles.ts";
import { type HistoryFile, lookTime } from "./history-file.ts";
import { InterruptionWatch } from "./interruption-watch.ts";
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
  readonly #interruptions: InterruptionWatch;

  constructor(file: HistoryFile, kernelReader: FloatingKernelReader, roles: Roles, clock: Clock) {
    this.#clock = clock;
    this.#file = file;
    this.#kernelReader = kernelReader;
    this.#roles = roles;
    this.#interruptions = new InterruptionWatch(kernelReader.diag, clock);
  }

  /** @param countedMs the monotonic time before the roles' last update */
  noteRoles(addresses: readonly FloatingAddress[], countedMs: number): void {
    const roles = this.#roles;
    const { atMs, uptimeMs } = lookTime();
    const time = { atMs, uptimeMs: Math.floor(uptimeMs - (this.#clock.monotonicMs() - countedMs)) };
    const peers = holdingPeers(this.#kernelReader, addresses);
    const tallies = addresses.flatMap(({ address }) => roles.tally(address) ?? []);
    this.#interruptions.note(new Map(tallies.map(({ entry, attended }) => [entry.address, attended])));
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
        interrupted: this.#interruptions.countOf(address),
        ...time,
      };
    };
    this.#file.note(addresses.map(lookAt));
  }

  noteLosses(losses: readonly Loss[]): void {
    this.#file.note(losses.map(({ address, count }) => ({ kind: "letGo", address, count })));
  }
}
