/** Turns the leader's lists into the facts from which the verdicts about an instance's host follow. Pure. */
import { type UseFacts, usesOf } from "../api/use.ts";
import type { AddressView, InstanceView } from "../api/views.ts";
import type { HostFacts } from "../maintenance/facts.ts";
import { type DutyFacts, dutiesIn } from "./duties.ts";

export interface ClusterLists extends DutyFacts, UseFacts {
  readonly addresses: readonly AddressView[];
}

export function factsOfInstance(instance: InstanceView, lists: ClusterLists): HostFacts {
  const { name, cordoned, connected, movedClients, drainStatus } = instance;
  return {
    host: name,
    uses: usesOf(name, lists),
    clients: movedClients,
    drainStatus,
    isDrained: cordoned,
    isOffline: !connected,
    atOfflineHosts: atOfflineHosts(instance, lists.instances),
    uncovered: uncoveredBy(name, lists),
    ...dutiesIn(lists)(instance),
  };
}

export function atOfflineHosts(
  { name, movedClients = [] }: InstanceView,
  instances: ClusterLists["instances"],
): HostFacts["atOfflineHosts"] {
  const offline = new Set(instances.flatMap((one) => (one.connected || one.name === name ? [] : one.name)));
  return movedClients.filter(({ target }) => offline.has(target));
}

/** Only on a LAN does a standby say that it is ready, and only while the address rests at a working holder. */
function uncoveredBy(name: string, { addresses, instances }: ClusterLists): string[] {
  const holders = new Map(instances.filter((one) => one.connected && one.name !== name).map((one) => [one.name, one]));
  return addresses
    .filter(({ standbys, edge, remap }) => standbys?.includes(name) && edge?.name === "lan" && !edge.tunnel && !remap)
    .filter(
      ({ address, instance }) => holders.has(instance) && !holders.get(instance)?.coveredAddresses?.includes(address),
    )
    .map(({ address }) => address);
}
