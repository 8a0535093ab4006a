/** Makes the key of a flow from what a program knows of a connection. */
import { type FlowKey, type Protocol, protocols } from "../../../core/flow/flow.ts";
import { readAddress, readInteger, readOneOf } from "../codec/fields.ts";
import { ofOneFamily } from "../codec/owner-codec.ts";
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

/** Accepts every spelling of an address, such as `::ffff:192.0.2.1`. Throws `CallFailed` with the code `INVALID_ARGUMENT`. */
export function flowKey({ address, port, peer, peerPort, protocol = "tcp" }: ConnectionEnds): FlowKey {
  return checked(() =>
    ofOneFamily("peer", {
      address: readAddress("address", address),
      protocol: readOneOf("protocol", protocols, protocol),
      peer: readAddress("peer", peer),
      peerPort: readPort("peerPort", peerPort),
      port: readPort("port", port),
    }),
  );
}

/** A JavaScript program may pass a port as the text that it has read. */
function readPort(field: string, port: number): number {
  return readInteger(field, /^\d+$/.test(String(port)) ? Number(port) : port, 0, 65_535);
}
