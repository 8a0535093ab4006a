/** The layout of a pair's host with many addresses, during a drain. */
import type { AddressFamily, IpAddress } from "../../src/core/flow/address.ts";
import { floatingFields } from "../../src/floating/config.ts";
import type { FloatingLayout } from "../../src/host/dataplane/floating/layout.ts";
import { defaultMarks } from "../../src/host/dataplane/nft/mark.ts";

/** @param portOf the only TCP port that the address with this index keeps */
export function layoutOfMany(family: AddressFamily, count: number, portOf: (index: number) => number): FloatingLayout {
  const at = (network: number, host: number) =>
    (family === 4 ? `10.0.${network}.${host}` : `2001:db8:${network}::${host}`) as IpAddress;
  const addresses = Array.from({ length: count }, (_, index) =>
    floatingFields.floating.element.parse({
      address: at(9, index + 1),
      peers: [at(1, 12)],
      ports: [`tcp/${portOf(index)}`],
    }),
  );
  const link = { device: "lo", deviceIndex: 1, linkAddress: "02:00:00:00:00:12", mtu: 1500 };
  return {
    addresses,
    peers: [{ ...link, index: 0, address: at(1, 12), local: at(1, 11), returnPath: "direct" }],
    marks: defaultMarks,
    udpIdleMs: 120_000,
    peerTimeoutMs: 15_000,
    served: addresses.map(({ address }) => address),
    sharedDevices: [],
    hasOwnerSets: false,
    isTracking: true,
    isFollowing: true,
    isTransparent: false,
  };
}
