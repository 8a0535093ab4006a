/** Marks the connections that this host is opening when a switch is armed as old, even if their SYN is retransmitted later. */
import type { AgentState } from "../../core/node/state.ts";
import { connectionMark, type MarkLayout } from "../../host/dataplane/nft/mark.ts";
import { setConntrackMark } from "../../host/kernel/conntrack/conntrack.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { SharedListings } from "../../host/kernel/shared-listings.ts";

export function markOpening(netfilter: NetlinkSocket, state: AgentState, marks: MarkLayout): void {
  const armed = state.addresses.filter(({ egress }) => egress.kind === "armed");
  const listings = new SharedListings();
  using _ = listings.share(armed.map((address) => address.private));
  for (const address of armed) {
    const mark = connectionMark(marks, "old", address.generation);
    const steps = [
      ...listings.entries(netfilter, { protocol: "tcp", localAddress: address.private, mayOmitAssured: true }),
    ];
    for (const record of steps.flatMap((rows) => [...rows])) {
      const opening = record.tcpState === "SYN_SENT" || record.tcpState === "SYN_SENT2";
      if (opening && record.reply.destination === address.private)
        setConntrackMark(netfilter, record, mark, marks.mask);
    }
  }
}
