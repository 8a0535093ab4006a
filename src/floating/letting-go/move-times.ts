/** Estimates when clients stopped sending to this host. An estimate that is too late would leave clients at a hung server. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { Roles } from "../roles.ts";

/** The new holder may announce the address just before this host gives it up. */
const overlapMs = 100;
/** A host that still has the address notices the move within this time after a peer has handed it a packet. */
const bypassMs = 1_500;

export class MoveTimes {
  readonly #roles: Pick<Roles, "of" | "left" | "isCounting">;
  readonly #addressedMs = new Map<IpAddress, number>();
  #addresses: readonly { readonly address: IpAddress }[] = [];

  constructor(roles: Pick<Roles, "of" | "left" | "isCounting">) {
    this.#roles = roles;
  }

  /** Call it at every tick, with all addresses. */
  note(addresses: readonly { readonly address: IpAddress }[], nowMs: number): void {
    const isAddressed = (address: IpAddress): boolean =>
      !this.#roles.isCounting && this.#roles.of(address) === "holder" && this.#roles.left(address) === 0;
    for (const { address } of addresses) if (isAddressed(address)) this.#addressedMs.set(address, nowMs);
    if (addresses === this.#addresses) return;
    this.#addresses = addresses;
    const listed = new Set(addresses.map(({ address }) => address));
    for (const address of this.#addressedMs.keys()) if (!listed.has(address)) this.#addressedMs.delete(address);
  }

  /** Undefined if the address left before this agent started. */
  of(address: IpAddress): number | undefined {
    const lastMs = this.#addressedMs.get(address);
    return lastMs === undefined ? undefined : lastMs - (this.#roles.of(address) === "holder" ? bypassMs : overlapMs);
  }
}
