/** Compares baton's floating addresses with keepalived's. A difference may be intended, so it is no failure. */
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { entryOf } from "../../../src/floating/draining.ts";
import { findKeepalived, readKeepalived } from "../../../src/floating/keepalived/host-source.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import type { CheckResult } from "./check.ts";

const name = "keepalived";

/** Nothing on a host without keepalived. */
export function checkKeepalived(
  floating: readonly FloatingAddress[],
  isOwn: (address: IpAddress) => boolean,
): CheckResult[] {
  const sources = findKeepalived();
  if (sources.length === 0) return [];
  const {
    addresses,
    faults: [fault],
  } = readKeepalived(sources);
  if (fault !== undefined)
    return [
      {
        name,
        state: "unknown",
        found: `${fault.place}: ${fault.text}`,
        next: "compare its addresses with those of  baton floating",
      },
    ];
  const differs = (found: string, next: string): CheckResult => ({ name, state: "limited", found, next });
  // On a host that follows every move, init would change more than the addresses.
  const command = floating.every(({ keep }) => keep === "planned") ? "init" : "add --from keepalived";
  const next = `run  baton floating ${command}  on each host`;
  const differences = addresses.flatMap(({ address, peers, place }) => {
    const ours = entryOf(address, floating)?.peers.toSorted().join(", ");
    const theirs = peers
      .filter((peer) => !isOwn(peer))
      .sort()
      .join(", ");
    if (ours === undefined) return differs(`${place}: baton lacks ${address}, so a move breaks its connections`, next);
    if (theirs === "" || theirs === ours) return [];
    return differs(`${place}: the peers of ${address} are ${theirs}, but baton has ${ours}`, next);
  });
  for (const { address } of floating)
    if (entryOf(address, addresses) === undefined)
      differences.push(
        differs(`keepalived lacks ${address}`, `unless another program moves it:  baton floating rm ${address}`),
      );
  const files = sources.map(({ file }) => file).join(", ");
  return differences.length > 0 ? differences : [{ name, state: "ok", found: `baton has the addresses of ${files}` }];
}
