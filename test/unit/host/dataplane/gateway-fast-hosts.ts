/** Hosts on which a gateway can use its fast path. */
import type { FastPathHost } from "../../../../src/host/dataplane/gateway/fast-path.ts";
import type { HostRoute, HostRouting, Side } from "../../../../src/host/dataplane/gateway/next-hops.ts";
import { ip, prefix } from "./gateway-states.ts";

export const publicSide: Side = { name: "eth0", index: 2, linkMtu: 1500, mtu: 1500, silent: [] };
export const fabricSide: Side = { ...publicSide, name: "eth1", index: 3 };

/** Without a side: an address of the host, or a route that drops packets. */
export function route(destination: string, side?: Side, routers: readonly string[] = [], mtu?: number): HostRoute {
  return { destination: prefix(destination), exit: side && { deviceIndex: side.index, routers: routers.map(ip), mtu } };
}

export const ipv4Routing: HostRouting = {
  public: publicSide,
  fabric: fabricSide,
  routes: [
    route("198.51.100.1/32"),
    route("10.77.0.1/32"),
    route("198.51.100.0/24", publicSide),
    route("10.77.0.0/24", fabricSide),
    route("0.0.0.0/0", publicSide, ["198.51.100.254"]),
  ],
};

/** Has two routers to the Internet, and one in the fabric with a smaller MTU. */
export const ipv6Routing: HostRouting = {
  ...ipv4Routing,
  routes: [
    route("fd77::100/120", fabricSide, ["fd77::2"], 1400),
    route("fd77::/64", fabricSide),
    route("::/0", publicSide, ["fe80::1", "fe80::2"]),
  ],
};

export const fastHost: FastPathHost = { 4: ipv4Routing, 6: ipv6Routing };
