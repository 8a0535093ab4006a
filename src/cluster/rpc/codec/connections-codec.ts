/** Converts the numbers of connections of an address. */
import type { AddressConnections } from "../../../core/api/cluster-change.ts";
import type { AddressConnections as Message } from "../../gen/baton/v1/tracker.ts";
import { nodesMax } from "../limits.ts";
import { readAddress, readList, readName } from "./fields.ts";

export function connectionsToProto({ address, owners }: AddressConnections): Message {
  return { address, owners: [...owners] };
}

/** Throws a FieldFault. */
export function readConnections({ address, owners }: Message): AddressConnections {
  return {
    address: readAddress("address", address),
    owners: readList("owners", owners, nodesMax, ({ owner, flows }) => ({ owner: readName("owner", owner), flows })),
  };
}
