/** The hosts of a cluster, each with its roles, its public addresses and its state. Pure. */
import type { ServiceStatus } from "../api/status.ts";
import type { GatewayView, InstanceView } from "../api/views.ts";
import { drainedIn } from "./drained-hosts.ts";
import type { Facts, NodeFacts } from "./facts.ts";
import { controlHostOf, isRunning, type Layout } from "./layout.ts";

/** The gravest first. A host to which no other state applies is `up`. */
export const hostStates = [
  "down",
  "partly-down",
  "held-back",
  "trouble",
  "not-ready",
  "needed",
  "draining",
  "drained",
  "cordoned",
  "up",
] as const;
export type HostState = (typeof hostStates)[number];

export interface HostRow {
  readonly name: string;
  /** The names of its agents, if they differ from the host's. */
  readonly instances?: readonly string[];
  readonly roles: readonly string[];
  readonly states: readonly HostState[];
  /** Of baton's services. */
  readonly versions: readonly string[];
  /** Absent if no leader has answered. */
  readonly addresses?: readonly string[];
}

interface Service {
  readonly host: string;
  readonly role: "coordinator" | "tracker" | "nats" | "agent" | "gateway";
  readonly runs: boolean;
  readonly version?: string;
  readonly states?: readonly (HostState | false | undefined)[];
  readonly instance?: InstanceView;
}

/** Sorted by name. Without a leader, only the hosts of the control plane are known. */
export function hostsOf(facts: Facts, layout: Layout): HostRow[] {
  const { nodes } = facts;
  const services: Service[] = [
    ...[...layout.coordinators, ...layout.trackers].map(controlService),
    ...layout.natsServers.map(({ host, version }): Service => ({ host, role: "nats", runs: version !== "" })),
    ...agentsOf(facts, layout),
    ...(nodes?.gateways ?? []).map((one): Service => ({ ...nodeService(one), host: one.name, role: "gateway" })),
  ];
  const rows = Array.from(
    Map.groupBy(services, ({ host }) => host),
    ([name, own]): HostRow => {
      const instances = own.flatMap(({ instance }) => instance ?? []);
      return {
        name,
        ...(instances.some((one) => one.name !== name) && { instances: instances.map((one) => one.name) }),
        roles: rolesOf(own),
        states: statesOf(own),
        versions: [...new Set(own.flatMap(({ version }) => version || []))],
        ...(nodes && { addresses: instances.flatMap((one) => addressesAt(one, nodes)) }),
      };
    },
  );
  const order = new Intl.Collator("en", { numeric: true });
  return rows.toSorted((a, b) => order.compare(a.name, b.name));
}

/** The name of the instance's host, as the layout has it. */
export function hostOf(instance: InstanceView, layout: Layout): string {
  const isBeside = ({ name, address }: ServiceStatus): boolean =>
    name === instance.name || instance.privateAddresses.some((own) => own === address);
  return controlHostOf(instance, layout) ?? layout.trackers.find(isBeside)?.host ?? instance.name;
}

/** Floating addresses too. */
export function addressesAt({ name, addresses }: InstanceView, { floating = [] }: NodeFacts): string[] {
  const held = floating.filter(({ hosts }) => hosts.some((one) => one.instance === name && one.connected && one.holds));
  return [...addresses, ...held.map(({ address }) => address)];
}

function controlService(service: Layout["coordinators"][number]): Service {
  const { host, role, state, version, trouble } = service;
  const runs = isRunning(service);
  const states = [state === "not-ready" && "not-ready", runs && trouble !== undefined && "trouble"] as const;
  return { host, role: role === "coordinator" ? role : "tracker", runs, version, states };
}

function nodeService(node: InstanceView | GatewayView): Required<Pick<Service, "runs" | "version" | "states">> {
  const { connected, version, heldBack, troubles = [] } = node;
  const states = [heldBack !== undefined && "held-back", connected && troubles.length > 0 && "trouble"] as const;
  return { runs: connected, version, states };
}

function agentsOf(facts: Facts, layout: Layout): Service[] {
  const reasons = new Map(drainedIn(facts).map(({ name, reason }) => [name, reason]));
  const drainState = ({ name, drained, cordoned }: InstanceView): HostState | undefined => {
    const reason = reasons.get(name);
    if (reason !== undefined) return reason.action === "wait" ? "draining" : "needed";
    return drained ? "drained" : cordoned ? "cordoned" : undefined;
  };
  return (facts.nodes?.instances ?? []).map((instance) => {
    const node = nodeService(instance);
    const states = [...node.states, drainState(instance)];
    return { ...node, host: hostOf(instance, layout), role: "agent", states, instance };
  });
}

/** A control host has the role under which it has joined, in place of its services. */
function rolesOf(services: readonly Service[]): string[] {
  const has = (role: string): boolean => services.some((one) => one.role === role);
  const ofControl = has("coordinator") && has("tracker") ? ["control"] : ["coordinator", "tracker", "nats"].filter(has);
  return [...ofControl, ...["agent", "gateway"].filter(has)];
}

function statesOf(services: readonly Service[]): HostState[] {
  const stopped = services.filter(({ runs }) => !runs).length;
  const found = services.flatMap(({ states = [] }) => states);
  if (stopped > 0) found.push(stopped === services.length ? "down" : "partly-down");
  const states = hostStates.filter((state) => found.includes(state));
  return states.length > 0 ? states : ["up"];
}
