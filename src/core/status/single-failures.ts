/** The hosts whose failure the cluster would not survive, given what runs now. Pure. */
import type { Facts } from "./facts.ts";
import { addressesAt, hostOf } from "./hosts.ts";
import { controlHostOf, isRunning, type Layout } from "./layout.ts";
import { count, listed } from "./words.ts";

export interface SingleFailure {
  readonly host: string;
  /** Without the control plane, packets are still forwarded. */
  readonly stops: "packets" | "remaps";
  /** What only this host has, each as the end of "HOST has …". */
  readonly has: readonly string[];
  readonly next: readonly string[];
  /** The instances on this host, if there would be no leader without it. */
  readonly instances?: readonly string[];
  /** Their addresses that no standby would take over. */
  readonly lostAddresses?: readonly string[];
  /** The public addresses that the host holds. Absent if it is no instance. */
  readonly addresses?: readonly string[];
  /** Those of `addresses` that a standby is ready to take over by itself. */
  readonly coveredAddresses?: readonly string[];
}

interface Dependence {
  readonly host: string;
  readonly stops: SingleFailure["stops"];
  readonly has: string;
  readonly next: readonly string[];
}

/** A cluster of NATS servers needs three to survive the loss of one. */
const controlHostsMin = 3;

/** Those that stop packets first. */
export function singleFailuresOf(facts: Facts, layout: Layout): readonly SingleFailure[] {
  const ofLeader = [...onlyStore(facts, layout), ...onlyCoordinator(facts, layout)];
  const all = [...onlyGateway(facts), ...ofLeader, ...onlyShards(facts, layout)];
  return [...Map.groupBy(all, ({ host }) => host)].map(([host, own]) => ({
    host,
    stops: own.some(({ stops }) => stops === "packets") ? "packets" : "remaps",
    has: own.map(({ has }) => has),
    next: [...new Set(own.flatMap(({ next }) => next))],
    ...(ofLeader.some((one) => one.host === host) && instancesOn(host, facts, layout)),
    ...heldBy(host, facts, layout),
  }));
}

/** Ends the sentence "Without it …". */
export function effectText(failure: Omit<SingleFailure, "host" | "has" | "next">): string {
  const { stops, lostAddresses, addresses, coveredAddresses = [] } = failure;
  if (stops === "packets") return "all packets stop";
  if (lostAddresses !== undefined)
    return `remaps stop, and clients lose ${listed(lostAddresses)}, which no standby is ready to take over by itself`;
  if (addresses === undefined) return "remaps stop, and packets still flow";
  // An instance without addresses may still relay some, or have old connections.
  if (addresses.length === 0) return "remaps stop";
  const covered = new Set(coveredAddresses);
  const atRisk = addresses.filter((address) => !covered.has(address));
  if (atRisk.length === 0) return `remaps stop, and a standby takes over ${listed(addresses)}`;
  return `remaps stop, and clients lose ${listed(atRisk)} unless a standby takes over`;
}

function heldBy(host: string, { nodes }: Facts, layout: Layout): Pick<SingleFailure, "addresses" | "coveredAddresses"> {
  const here = (nodes?.instances ?? []).filter((instance) => hostOf(instance, layout) === host);
  if (nodes === undefined || here.length === 0) return {};
  return {
    addresses: here.flatMap((instance) => addressesAt(instance, nodes)),
    coveredAddresses: here.flatMap(({ coveredAddresses = [] }) => coveredAddresses),
  };
}

function instancesOn(
  host: string,
  { nodes }: Facts,
  layout: Layout,
): Pick<SingleFailure, "instances" | "lostAddresses"> {
  const here = (nodes?.instances ?? []).filter((instance) => controlHostOf(instance, layout) === host);
  const lost = here.flatMap(({ addresses, coveredAddresses }) =>
    addresses.filter((one) => !coveredAddresses?.includes(one)),
  );
  return {
    ...(here.length > 0 && { instances: here.map(({ name }) => name) }),
    ...(lost.length > 0 && { lostAddresses: lost }),
  };
}

const bringBack = "bring back what is named above";

function onlyGateway({ nodes, access }: Facts): readonly Dependence[] {
  const gateways = nodes?.gateways ?? [];
  const [only, ...others] = gateways.filter(({ connected }) => connected);
  if (only === undefined || others.length > 0) return [];
  const add = access === undefined ? "start a gateway on another host" : "baton nodes add NAME --role gateway";
  return [
    { host: only.name, stops: "packets", has: "the only gateway", next: [gateways.length > 1 ? bringBack : add] },
  ];
}

function moreControlHosts({ access, control }: Facts, { coordinators }: Layout): string {
  const hosts = new Set(coordinators.map(({ host }) => host)).size;
  if (hosts >= controlHostsMin && control.controlChange !== undefined)
    return "wait until the control hosts have changed";
  if (hosts >= controlHostsMin && !coordinators.every(isRunning)) return bringBack;
  if (access === undefined) return "run NATS, a coordinator and a tracker on three hosts (docs/setup/by-hand.md)";
  const missing = hosts === 1 ? "for two further hosts; with the third," : "for a third host, with which";
  const which = hosts >= controlHostsMin ? "" : `  ${missing} the store gets three copies`;
  return `baton nodes add NAME --role control${which}`;
}

function onlyCoordinator(facts: Facts, layout: Layout): readonly Dependence[] {
  const { coordinators } = layout;
  const [host, ...others] = new Set(coordinators.filter(({ state }) => state === "ready").map((one) => one.host));
  if (host === undefined || others.length > 0) return [];
  if (coordinators.some((one) => one.host !== host))
    return [{ host, stops: "remaps", has: "the only coordinator that is ready", next: [bringBack] }];
  return [{ host, stops: "remaps", has: "the only coordinator", next: [moreControlHosts(facts, layout)] }];
}

/** The streams that serve remaps: NATS needs more than half of the copies of each. */
function onlyStore(facts: Facts, layout: Layout): readonly Dependence[] {
  const { streams } = facts.control;
  const hosts = new Set(streams.flatMap(({ current }) => current.map(layout.hostOfNats)));
  return [...hosts].flatMap((host): Dependence[] => {
    const lost = streams.filter(({ wanted, current }) => {
      const left = current.filter((server) => layout.hostOfNats(server) !== host).length;
      return left < current.length && 2 * left <= wanted;
    });
    if (lost.length === 0) return [];
    const alone = lost.filter(({ wanted }) => wanted === 1);
    if (alone.length === streams.length) {
      const backup = facts.access === undefined ? [] : ["baton backup FILE  until then"];
      return [
        {
          host,
          stops: "remaps",
          has: "the only copy of the store",
          next: [moreControlHosts(facts, layout), ...backup],
        },
      ];
    }
    const raise = "set store.replicas and stream.replicas to 3, with NATS servers on three hosts";
    const next = [lost.every(({ wanted, current }) => current.length < wanted) ? bringBack : raise];
    const has =
      alone.length > 0
        ? `the only copy of ${alone.map(({ name }) => name).join(", ")}`
        : "a copy that the store needs for its majority";
    return [{ host, stops: "remaps", has, next }];
  });
}

function onlyShards(facts: Facts, layout: Layout): readonly Dependence[] {
  const alone = facts.control.shards.flatMap((group) => {
    const [host, ...others] = new Set(group.serving.map(layout.hostOfTracker));
    return host === undefined || others.length > 0 ? [] : [{ host, ...group }];
  });
  const hosts = new Set(layout.trackers.map(({ host }) => host)).size;
  const add = facts.access === undefined ? "start a tracker on another host" : moreControlHosts(facts, layout);
  return [...Map.groupBy(alone, ({ host }) => host)].map(([host, groups]) => {
    const shards = groups.reduce((sum, group) => sum + group.shards, 0);
    const isDown = !layout.trackers.every(isRunning);
    const next = isDown
      ? bringBack
      : hosts > 1
        ? "baton cluster shards  shows whether second copies are on their way"
        : add;
    return { host, stops: "remaps", has: `the only copy of ${count(shards, "shard")}`, next: [next] };
  });
}
