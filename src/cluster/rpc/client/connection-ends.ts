/** Makes the key of a flow from what a program knows of a connection. */

import type { IpAddress } from "../../../core/flow/address.ts";
import { type FlowKey, type Protocol, protocols } from "../../../core/flow/flow.ts";
import { readAddress } from "../codec/fields.ts";
import { ofOneFamily } from "../codec/owner-codec.ts";
import { fields, numeric, oneOf, type Reader, required, text } from "../options/values.ts";
import { checked } from "./leader-calls.ts";

/** A connection as its client sees it. The key of a flow and a connection event both fit. */
export interface ConnectionEnds {
  /** The public or floating address, and the server's port. */
  readonly address: string;
  readonly port: number;
  /** The client's address and port. */
  readonly peer: string;
  readonly peerPort: number;
  /** Default: `tcp`. */
  readonly protocol?: Protocol | undefined;
}

const address: Reader<IpAddress> = (field, value) => readAddress(field, required(text)(field, value));
const port = required(
  numeric("a whole number from 0 to 65535", (value) => Number.isInteger(value) && value >= 0 && value <= 65_535),
);

const ends = fields<FlowKey>({
  address,
  protocol: (field, value) => oneOf(protocols)(field, value) ?? "tcp",
  peer: address,
  peerPort: port,
  port,
});

/** Accepts every spelling of an address, such as `::ffff:192.0.2.1`. Throws `CallFailed` with the code `INVALID_ARGUMENT`. */
export function flowKey(connection: ConnectionEnds): FlowKey {
  return checked(() => ofOneFamily("peer", ends("", connection)));
}
