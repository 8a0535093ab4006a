/** Finds the other network namespaces of this host by their addresses. */
import type { IpAddress } from "../../core/flow/address.ts";
import { addressesBeside, listPids, networkIdOf } from "../../host/kernel/processes.ts";
import { eachInSlices, type Slices } from "../../runtime/slices.ts";

interface Container {
  readonly pid: number;
  readonly network: bigint;
  readonly addresses: readonly IpAddress[];
}

/** A drain's containers exist before it begins. So this class searches once, and again when a process that it needs has ended. */
export class Containers {
  #all: readonly Container[] | undefined;

  /** One process of each namespace that has one of the addresses. */
  async pidsAt(addresses: ReadonlySet<IpAddress>, slices: Slices): Promise<number[]> {
    if (addresses.size === 0) return [];
    const isWanted = (each: Container): boolean => each.addresses.some((address) => addresses.has(address));
    if (!this.#all?.filter(isWanted).every(({ pid, network }) => networkIdOf(pid) === network))
      this.#all = await search(slices);
    return this.#all.filter(isWanted).map(({ pid }) => pid);
  }
}

async function search(slices: Slices): Promise<Container[]> {
  const seen = new Set([networkIdOf("self")]);
  const found: Container[] = [];
  const visit = (pid: number): void => {
    const network = networkIdOf(pid);
    if (network === undefined || seen.has(network)) return;
    const addresses = addressesBeside(pid);
    // The process may have ended meanwhile.
    if (networkIdOf(pid) !== network) return;
    seen.add(network);
    found.push({ pid, network, addresses });
  };
  await eachInSlices(listPids(), visit, { ...slices, itemsPerLook: 1 });
  return found;
}
