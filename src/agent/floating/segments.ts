/** Finds the network segment that this host shares with a peer. Pure. */
import type { Result } from "../../api/result.ts";
import type { FloatingAddress, Peer } from "../../dataplane/floating/layout.ts";
import { type IpAddress, parsePrefix, prefixContains } from "../../flow/address.ts";
import type { NetworkDevice } from "../../kernel/devices/device.ts";

export type Segment = Omit<Peer, "linkAddress">;

/** A fault that an operator should mend, and how. */
export interface Trouble {
  readonly found: string;
  readonly next: string;
}

export function segmentOf(
  peer: IpAddress,
  addresses: readonly FloatingAddress[],
  devices: readonly NetworkDevice[],
): Result<Segment, Trouble> {
  const all = devices.flatMap((device) => device.addresses.map((each) => ({ ...each, device })));
  if (all.some(({ address }) => address === peer))
    return fail(`the peer ${peer} is an address of this host`, "name the other host's own address as the peer");
  const near = all.filter(({ address, prefixLength }) => {
    const prefix = parsePrefix(`${address}/${prefixLength}`);
    return prefix !== undefined && prefixContains(prefix, peer);
  });
  const own = near.find(({ address }) => !addresses.some((floating) => floating.address === address));
  if (own !== undefined)
    return { ok: true, value: { address: peer, device: own.device.name, local: own.address, mtu: own.device.mtu } };
  if (near[0] !== undefined)
    return fail(
      `${near[0].address} is this host's only address on the network of ${peer}, so it can't float`,
      "name the address that moves between the hosts",
    );
  return fail(
    `the peer ${peer} is on no network of this host`,
    "name an address that the peer has on a network segment of this host",
  );
}

function fail(found: string, next: string): Result<never, Trouble> {
  return { ok: false, error: { found, next } };
}
