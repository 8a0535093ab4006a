import { expect, it } from "vitest";
import { openConntrack } from "../../../src/host/kernel/conntrack/conntrack.ts";
import { NetlinkSocket, netlinkFamily } from "../../../src/host/kernel/netlink/netlink.ts";
import { readForeignTracking } from "../../../src/host/kernel/nftables/tracking-rules.ts";
import { within } from "../../bench/cost/system-calls.ts";
import { Namespace } from "./namespace.ts";

it("a listing of the firewall that the kernel refuses is an error, and not a host without a firewall", () => {
  using host = new Namespace("tracking-rules");
  within(host.name, () => {
    using netfilter = openConntrack();
    expect(readForeignTracking(netfilter)).toEqual({ needs: false, exempts: false });
    // This family does not know the request.
    using other = new NetlinkSocket(netlinkFamily.sockDiag);
    expect(() => readForeignTracking(other)).toThrow(/list the tables of nftables/);
  });
});
