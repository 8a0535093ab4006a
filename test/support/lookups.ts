/** The kernel's single sockets for a flow observer under test. It has no tracking entries. */
import type { Lookups } from "../../src/agent/flows/listings.ts";
import { type SocketRecord, socketEnds } from "../../src/core/flow/observe.ts";

export function lookupsOf(sockets: () => readonly SocketRecord[] = () => []): Lookups {
  return {
    socket: (ends) => sockets().find((socket) => socketEnds(socket) === socketEnds(ends)),
    entry: () => undefined,
    removeEntry: () => undefined,
    reverseEntry: () => undefined,
    *scan(visit) {
      for (const socket of sockets()) yield visit(socket);
    },
    timeouts: () => ({ established: 432_000, unacknowledged: 300 }),
    processorMs: () => 0,
  };
}
