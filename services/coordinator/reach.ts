/** Calls the services that a coordinator needs, and tells the gossip those that it can't reach. */
import type { NatsBus } from "../../src/cluster/bus/nats.ts";
import type { ClusterMembership } from "../../src/cluster/membership/membership.ts";
import { watchReach } from "../../src/cluster/reach/member-watch.ts";
import type { CoordinatorConfig } from "../../src/coordinator/config.ts";
import type { ServiceSources } from "../../src/coordinator/reach/leader-reach.ts";
import { needsOfCoordinator, servicesOf } from "../../src/core/reach/needs.ts";
import type { Logger } from "../../src/runtime/log.ts";

interface ReachParts {
  readonly config: CoordinatorConfig;
  readonly endpoint: string;
  readonly membership: ClusterMembership;
  readonly services: ServiceSources;
  readonly bus: NatsBus;
  readonly log: Logger;
}

export function watchCoordinatorReach({ config, endpoint, membership, services, bus, log }: ReachParts): Disposable {
  const needs = () => needsOfCoordinator(servicesOf(services.members(), services.assignment()), endpoint);
  const watch = watchReach({ needs, bus, natsServers: config.nats.servers, log });
  membership.publishUnreached(() => watch.unreached);
  return watch;
}
