/** The keys of sets that have the flows of several addresses: address, peer, peer's port, port. */
import { familyOf, ipAddressToBytes } from "../../../core/flow/address.ts";
import type { FlowKey } from "../../../core/flow/flow.ts";
import type { ElementKeys } from "./set-changes.ts";

export const flowKeys: ElementKeys<FlowKey> = {
  bytes: ({ address }) => (familyOf(address) === 4 ? 16 : 40),
  write({ address, peer, peerPort, port }, view, at, length) {
    const size = (length - 8) / 2;
    const key = new Uint8Array(view.buffer, view.byteOffset + at, length);
    key.set(ipAddressToBytes(address).subarray(-size));
    key.set(ipAddressToBytes(peer).subarray(-size), size);
    view.setUint16(at + 2 * size, peerPort);
    view.setUint16(at + 2 * size + 4, port);
  },
};
