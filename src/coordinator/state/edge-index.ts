/** The addresses that do not pass the gateways. */
import { type AddressEdge, hasDriver } from "../../core/api/edge.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Survey } from "../../core/remap/edges/survey.ts";

export class EdgeIndex {
  readonly #foreign = new Set<IpAddress>();
  readonly #driven = new Set<IpAddress>();
  readonly #translated = new Set<IpAddress>();
  readonly #troubles = new Map<IpAddress, string>();
  /** By edge. */
  readonly surveys = new Map<string, Survey>();

  get foreign(): ReadonlySet<IpAddress> {
    return this.#foreign;
  }

  /** Those that a driver moves. */
  get driven(): ReadonlySet<IpAddress> {
    return this.#driven;
  }

  /** Whether a provider may translate an address to any private address of any instance. */
  get mayTranslate(): boolean {
    return this.#translated.size > 0;
  }

  /** `edge` is undefined if the address has gateways, or was removed. */
  set(address: IpAddress, edge: AddressEdge | undefined): void {
    const memberships = [
      [this.#foreign, edge !== undefined],
      [this.#driven, hasDriver(edge)],
      [this.#translated, edge?.onHost === false],
    ] as const;
    for (const [set, isMember] of memberships) set[isMember ? "add" : "delete"](address);
    this.#troubles.delete(address);
  }

  get troubles(): ReadonlyMap<IpAddress, string> {
    return this.#troubles;
  }

  troubleOf(address: IpAddress): string | undefined {
    return this.#troubles.get(address);
  }

  /** Returns whether that is a change. */
  setTrouble(address: IpAddress, trouble: string | undefined): boolean {
    if (this.#troubles.get(address) === trouble) return false;
    if (trouble === undefined) this.#troubles.delete(address);
    else this.#troubles.set(address, trouble);
    return true;
  }
}
