/** Reads the connections that the rules follow although their ports are left out (outgoing-rules.ts). */
import type { AddressFamily } from "../../core/flow/address.ts";
import type { SocketEnds } from "../../core/flow/observe.ts";
import { floatingTable } from "../../host/dataplane/floating/layout.ts";
import type { HostSet } from "../../host/dataplane/floating/sets.ts";
import { viewOf } from "../../host/kernel/netlink/attributes.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { streamSetKeys } from "../../host/kernel/nftables/set-elements.ts";
import { addressFromRaw } from "../../host/kernel/routing/rtnetlink.ts";
import { isMissing } from "./udp-flows.ts";

const set: HostSet = "outgoing";

/** Some of them may have ended. None if the kernel lacks the set. */
export function* streamOutgoing(netfilter: NetlinkSocket, family: AddressFamily): Generator<SocketEnds> {
  const size = family === 4 ? 4 : 16;
  try {
    for (const key of streamSetKeys(netfilter, floatingTable(family), set)) {
      const [local, remote] = [0, size].map((at) => addressFromRaw(key.subarray(at, at + size)));
      // The protocol and each port take four bytes.
      const ports = viewOf(key.subarray(2 * size + 4));
      if (local && remote) yield { local, remote, remotePort: ports.getUint16(0), localPort: ports.getUint16(4) };
    }
  } catch (error) {
    if (!isMissing(error)) throw error;
  }
}
