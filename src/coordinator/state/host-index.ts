/** The agents, found by the addresses that their hosts have last reported. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { NodeHello } from "../../core/node/status.ts";

export class HostIndex {
  readonly #hellos = new Map<string, NodeHello>();
  readonly #names = new Map<IpAddress, readonly string[]>();

  agentsAt(address: IpAddress): readonly string[] {
    return this.#names.get(address) ?? [];
  }

  /** Without `hello`, the agent is forgotten. */
  set(name: string, hello: NodeHello | undefined): void {
    const before = this.#hellos.get(name);
    if (before === hello) return;
    for (const address of addressesOf(before)) {
      const others = this.agentsAt(address).filter((other) => other !== name);
      if (others.length === 0) this.#names.delete(address);
      else this.#names.set(address, others);
    }
    for (const address of new Set(addressesOf(hello))) this.#names.set(address, this.agentsAt(address).concat(name));
    if (hello === undefined) this.#hellos.delete(name);
    else this.#hellos.set(name, hello);
  }
}

export function addressesOf(hello: NodeHello | undefined): readonly IpAddress[] {
  return hello?.devices.flatMap(({ addresses }) => addresses.map(({ address }) => address)) ?? [];
}
