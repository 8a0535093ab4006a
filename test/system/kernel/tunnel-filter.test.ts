/** What a filtered tunnel takes from its peer. The table of reachability has the strangers. */
import { describe, expect, it } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { FilteredTunnel } from "../../../src/host/dataplane/nft/tunnel-filter.ts";
import { keepTunnelFilter } from "../../../src/host/kernel/devices/tunnel-filter.ts";
import { setUpTunnel } from "../../../src/host/kernel/devices/tunnel-kinds.ts";
import { NetlinkSocket, netlinkFamily } from "../../../src/host/kernel/netlink/netlink.ts";
import { openRouteSocket } from "../../../src/host/kernel/routing/rtnetlink.ts";
import { within } from "../../bench/cost/system-calls.ts";
import { bindUdp, Servers } from "../reach/servers.ts";
import { vxlanFrame } from "../reach/vxlan-frame.ts";
import { Namespace } from "./namespace.ts";

const [local, remote, inner] = ["10.0.1.1", "10.0.1.2", "10.0.9.1"] as [IpAddress, IpAddress, IpAddress];
const [port, serverPort, linkAddress] = [7430, 7000, "02:00:00:00:00:01"];
const tunnel: FilteredTunnel = {
  device: "tunnel",
  families: [4, 6],
  outer: { kind: "vxlan", local, port, peers: [remote] },
};

function keep(host: Namespace, ...tunnels: readonly FilteredTunnel[]): boolean {
  return within(host.name, () => {
    using routes = openRouteSocket();
    using netfilter = new NetlinkSocket(netlinkFamily.netfilter);
    return keepTunnelFilter({ routes, netfilter }, "floating", tunnels);
  });
}

describe("a filtered tunnel", () => {
  it("takes only the wanted families and destinations, and nothing before or after its rules", async () => {
    using host = new Namespace("filter-host");
    using peer = new Namespace("filter-peer");
    host.exec("sysctl", "-qw", "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.default.rp_filter=0");
    host.ip(`link add eth0 up type veth peer name eth0 netns ${peer.name}`);
    for (const address of [`${local}/24`, inner, "fd00::1 nodad"]) host.ip(`address add ${address} dev eth0`);
    peer.ip(`address add ${remote}/24 dev eth0`);
    peer.ip("link set eth0 up");
    using routes = within(host.name, openRouteSocket);
    setUpTunnel(routes, { kind: "vxlan", name: "tunnel", vni: 1, local, remote, port, linkAddress, isFiltered: true });
    using servers = new Servers();
    servers.listen(host.name, "host", serverPort);
    await using socket = bindUdp(peer.name, 4);
    const frame = {
      vni: 1,
      linkSource: "02:00:00:00:00:02",
      linkDestination: linkAddress,
      sourcePort: 1,
      port: serverPort,
    };
    const reaches = (source: string, destination: string): Promise<boolean> =>
      servers.receives((text) => socket.send(vxlanFrame({ ...frame, source, destination }, text), port, local));
    const reached = (): Promise<boolean[]> =>
      Promise.all([reaches(remote, inner), reaches(remote, local), reaches("fd00::2", "fd00::1")]);

    expect(await reached()).toEqual([false, false, false]);
    keep(host, tunnel);
    expect(await reached()).toEqual([true, true, true]);
    keep(host, { ...tunnel, families: [4], destinations: [inner] });
    expect(await reached()).toEqual([true, false, false]);
    host.exec("nft", "flush ruleset");
    expect(await reached()).toEqual([false, false, false]);
  });

  it("has rules of every kind that can be saved, and writes them only if they differ", () => {
    using host = new Namespace("filter-rules");
    const others = (["gre", "ipip"] as const).map(
      (kind): FilteredTunnel => ({ device: kind, families: [4], outer: { kind, local, peers: [remote] } }),
    );
    const all: FilteredTunnel[] = [tunnel, ...others, { device: "keyed", families: [6] }];
    expect([keep(host, ...all), keep(host, ...all)]).toEqual([true, false]);
    host.exec("sh", "-ec", '(echo "flush ruleset"; nft list ruleset) | nft -f -');
    expect(keep(host, ...all)).toBe(false);
    host.exec("nft", "flush chain inet baton_floating_tunnels forward");
    expect([keep(host, ...all), keep(host)]).toEqual([true, true]);
    expect(host.exec("nft", "list ruleset")).toBe("");
  });
});
