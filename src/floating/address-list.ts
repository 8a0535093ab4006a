/** The addresses and peers that an agent serves: the wanted ones, and removed ones until they have drained. */
import { isDeepStrictEqual } from "node:util";
import { familyOf, type IpAddress } from "../core/flow/address.ts";
import { type FloatingAddress, peersOf } from "../host/dataplane/floating/layout.ts";
import { peerSet } from "../host/dataplane/floating/sets.ts";
import type { Logger } from "../runtime/log.ts";
import type { AddressStateFiles } from "./address-state.ts";
import { describeDrains, entryOf, stillNeeded, type Usage, union } from "./draining.ts";
import type { FloatingKernelReader } from "./kernel-reader.ts";
import { numberPeers, numbersOfTunnels, type PeerNumbers } from "./peer-numbers.ts";
import { type AppliedChange, withChanges } from "./ports/changes.ts";
import type { Roles } from "./roles.ts";

type Addresses = readonly FloatingAddress[];
type Kernel = Pick<FloatingKernelReader, "devices" | "addressesIn">;

export class AddressList {
  readonly #files: AddressStateFiles;
  readonly #kernelReader: Kernel;
  readonly #log: Logger;
  #wanted: Addresses;
  #served: Addresses;
  #changes: readonly AppliedChange[] = [];
  /** `#served`, with `#changes`. */
  #changed: Addresses;
  /**
   * The addresses and peers that the last check found needed; undefined before the first check. The agent removes rules only after
   * two checks, because a peer's report may be late.
   */
  #needed: Addresses | undefined;
  #numbers: PeerNumbers;
  #sourceFault: string | undefined;
  #diskFault: string | undefined;

  constructor(wanted: Addresses, files: AddressStateFiles, kernelReader: Kernel, log: Logger) {
    this.#files = files;
    this.#kernelReader = kernelReader;
    this.#log = log;
    const saved = files.read((message) => log.error(message));
    this.#wanted = wanted;
    this.#served = union(wanted, files.withoutForced(saved?.served ?? []));
    this.#changed = this.#served;
    files.clearForced();
    const peers = peersOf(this.#served);
    this.#numbers = numberPeers(peers, new Map(saved?.numbers ?? numbersOfTunnels(peers, kernelReader.devices())));
  }

  /** The configured addresses, without the removed ones that still drain. */
  get wanted(): Addresses {
    return this.#wanted;
  }

  get served(): Addresses {
    return this.#changed;
  }

  /** {@link served}, without the ports that a drain has changed. */
  get configured(): Addresses {
    return this.#served;
  }

  get numbers(): PeerNumbers {
    return this.#numbers;
  }

  get troubles(): string[] {
    const waiting = peersOf(this.#served).filter((peer) => !this.#numbers.has(peer));
    return [
      ...[this.#sourceFault, this.#diskFault].flatMap((fault) => fault ?? []),
      ...waiting.map((peer) => `this host has too many peers: ${peer} gets its rules when a removed peer has drained`),
    ];
  }

  set(wanted: Addresses): void {
    this.#sourceFault = undefined;
    if (isDeepStrictEqual(wanted, this.#wanted)) return;
    this.#wanted = wanted;
    this.#needed = undefined;
    this.#serve(union(wanted, this.#served));
    for (const sentence of describeDrains(wanted, this.#served)) this.#log.info(sentence);
  }

  setChanges(changes: readonly AppliedChange[]): void {
    this.#changes = changes;
    const changed = this.#served.map((entry) => withChanges(entry, changes));
    if (!isDeepStrictEqual(changed, this.#changed)) this.#changed = changed;
  }

  noteSourceFault(cause: string): void {
    this.#sourceFault = `the agent keeps its last floating addresses: ${cause}`;
  }

  /** Drops what has drained. Call it after reports were sent, because only they show which peers are alive. */
  checkDrains(roles: Pick<Roles, "of">): void {
    if (!this.#hasDrains) return;
    const before = this.#needed ?? this.#served;
    this.#needed = stillNeeded(this.#wanted, this.#served, usageOf(this.#kernelReader, roles));
    this.#serve(union(this.#wanted, this.#files.withoutForced(union(this.#needed, before))));
  }

  /** @param kernelFault why the kernel lacks the rules for {@link served} */
  save(kernelFault: string | undefined): void {
    const wanted = this.#wanted;
    const served = this.#served;
    const isSettled = describeDrains(this.#needed ?? wanted, served).length === 0;
    const outcome = { isApplied: kernelFault === undefined && isSettled, fault: kernelFault ?? this.#sourceFault };
    try {
      this.#files.write({ pid: process.pid, wanted, served, numbers: [...this.#numbers], ...outcome });
      this.#diskFault = undefined;
    } catch (error) {
      if (served.length > 0) this.#diskFault = `the agent can't save its floating addresses: ${error}`;
    }
  }

  get #hasDrains(): boolean {
    return describeDrains(this.#wanted, this.#served).length > 0;
  }

  #serve(served: Addresses): void {
    if (isDeepStrictEqual(served, this.#served)) return;
    for (const { address } of this.#served)
      if (entryOf(address, served) === undefined) this.#files.clearForced(address);
    this.#served = served;
    this.setChanges(this.#changes);
    this.#numbers = numberPeers(peersOf(served), this.#numbers);
    const floating = served.map(({ address }) => address);
    this.#log.info({ floating, peers: peersOf(served) }, "the floating addresses have changed");
  }
}

/** A set is missing while another program has removed the rules. Then the peer counts as active. */
function usageOf(kernelReader: Kernel, roles: Pick<Roles, "of">): Usage {
  const has = (set: string, address: IpAddress): boolean | undefined =>
    kernelReader.addressesIn(familyOf(address), set)?.has(address);
  return {
    roleOf: (address) => roles.of(address),
    isStillAddressed: (address) => has("strays", address) === true,
    isActive: (address, peer) =>
      has(peerSet("idle", peer), address) !== true &&
      (["prompt", "awaited", "pausing", "answering"] as const).some(
        (kind) => has(peerSet(kind, peer), address) !== false,
      ),
  };
}
