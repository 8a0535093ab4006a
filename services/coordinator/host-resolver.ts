/** The addresses of this host, and its resolver of host names. */
import { lookup } from "node:dns/promises";
import { networkInterfaces } from "node:os";
import type { Resolver } from "../../src/coordinator/authority/granted-names.ts";
import { abortable } from "../../src/runtime/abortable.ts";
import { systemClock } from "../../src/runtime/clock.ts";

/** Two look-ups in a row must fit into the time of one call. */
const lookupTimeoutMs = 1_500;

export const hostResolver: Resolver = {
  ownAddresses: () => Object.values(networkInterfaces()).flatMap((all) => all?.map(({ address }) => address) ?? []),
  async addressesOf(name) {
    const found = await abortable(lookup(name, { all: true }), systemClock.timeout(lookupTimeoutMs)).catch(() => []);
    return found.map(({ address }) => address);
  },
};
