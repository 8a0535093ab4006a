/**
 * Decides whether a host serves the ports of an address. Every way of moving an address asks here: remaps, evacuations,
 * failovers, shutdowns and the drains of floating addresses. The judge reads listeners and test connections, so it needs no client.
 */

import { type Check, portOfCheck } from "../api/check.ts";
import type { AddressEdge } from "../api/edge.ts";
import { familyOf, type IpAddress } from "../flow/address.ts";
import { type Port, partsOfPort, sortedPorts } from "../flow/port.ts";
import type { Listener, NodeStatus } from "../node/status.ts";
import { type Destination, everyPort, firstRegisteredPort, isServer } from "./server-ports.ts";
import type { FailedTest } from "./test-connections.ts";

export { type Destination, everyPort };

export type HostPorts = Pick<NodeStatus, "listeners" | "latePorts"> & {
  /** Only a drain or a resume has them. */
  readonly failedTests?: readonly FailedTest[];
};

/**
 * - `late`: a server runs that binds the address when its host gets it. The move must confirm that.
 * - `unknown`: the host's report is missing, or can't tell. That causes no warning and no refusal.
 */
export type Verdict = "serves" | "late" | "unknown" | "lacking";

/** The ports with each verdict except `serves`. */
export type Fitness = Readonly<Record<Exclude<Verdict, "serves">, readonly Port[]>>;

const deferralWeight = 2 ** 30;

/** `edge`: undefined for the gateways. */
export function destinationOf(
  address: IpAddress,
  own: IpAddress,
  edge: Pick<AddressEdge, "onHost"> | undefined,
): Destination {
  return edge?.onHost === true ? { address, isPublic: true } : { address: own, isPublic: false };
}

/** Whether a listener that is bound to `bound` gets packets for the address. */
export function accepts(bound: IpAddress, address: IpAddress): boolean {
  return bound === address || bound === (familyOf(address) === 4 ? "0.0.0.0" : "::");
}

/** The ports at which the host serves clients; undefined without a report. */
export function servedPorts(
  host: HostPorts | undefined,
  destination: Destination,
  counts: typeof isServer = isServer,
): readonly Port[] | undefined {
  const servers = host?.listeners?.filter(
    (one) => accepts(one.address, destination.address) && counts(one, destination),
  );
  return servers && sortedPorts(servers.map(({ port }) => port));
}

export function verdictAt(host: HostPorts | undefined, { address, isPublic }: Destination, port: Port): Verdict {
  if (host?.failedTests?.some((one) => one.port === port && one.address === address)) return "lacking";
  if (host?.listeners === undefined) return "unknown";
  const index = indexOf(host.listeners);
  const ofPort = index.get(port) ?? [];
  const ofEvery = index.get(`${partsOfPort(port).protocol}/${everyPort}`) ?? [];
  if ([...ofPort, ...ofEvery].some((listener) => accepts(listener.address, address))) return "serves";
  if (!isPublic) return "lacking";
  // Up to version 0.5.0, an agent does not say whether the server at its own address binds further ones.
  if (host.latePorts === undefined) return ofPort.length > 0 ? "unknown" : "lacking";
  return host.latePorts.includes(port) ? "late" : "lacking";
}

export function judge(host: HostPorts | undefined, destination: Destination, ports: readonly Port[]): Fitness {
  const byVerdict: Record<keyof Fitness | "serves", Port[]> = { serves: [], lacking: [], late: [], unknown: [] };
  for (const port of ports) byVerdict[verdictAt(host, destination, port)].push(port);
  const { lacking, late, unknown } = byVerdict;
  return { lacking, late, unknown };
}

/**
 * Ranks the hosts among which baton chooses; lower is better. A host's other programs, such as an exporter of metrics, rarely
 * have a well-known port, so such a port weighs more than all others. A late or unknown port is only less sure, and weighs least.
 */
export function shortfallOf({ lacking, late, unknown }: Fitness): number {
  const weightOf = (port: Port): number => (partsOfPort(port).number < firstRegisteredPort ? 2 ** 20 : 2 ** 10);
  return lacking.reduce((sum, port) => sum + weightOf(port), late.length + unknown.length);
}

/** The checks whose servers listen at the host's own address, and not yet where clients arrive. Its agent will defer them. */
export function checksToDefer(
  host: HostPorts | undefined,
  destination: Destination,
  own: IpAddress,
  checks: readonly Check[],
): Check[] {
  return checks.filter((check) => {
    const port = portOfCheck(check) as Port | undefined;
    if (port === undefined || verdictAt(host, { address: own, isPublic: false }, port) !== "serves") return false;
    return ["late", "lacking"].includes(verdictAt(host, destination, port));
  });
}

/**
 * Adds to {@link shortfallOf}. The operator has named the checks, so a deferred one outweighs all other ports. A server that is
 * known to bind late is only less sure.
 */
export function deferralShortfall(
  host: HostPorts | undefined,
  destination: Destination,
  own: IpAddress,
  checks: readonly Check[],
): number {
  const ports = checksToDefer(host, destination, own, checks).map((check) => portOfCheck(check) as Port);
  const { lacking, late } = judge(host, destination, ports);
  return lacking.length > 0 ? deferralWeight : late.length;
}

/** The whole shortfall of a host that does not run the checks yet. One that will fail counts more than a deferred one. */
export function expectedShortfall(
  host: HostPorts | undefined,
  destination: Destination,
  own: IpAddress,
  { ports, checks }: { readonly ports: readonly Port[]; readonly checks: readonly Check[] },
): number {
  const fitness = judge(host, destination, ports);
  const deferred = checksToDefer(host, destination, own, checks);
  const fails = checks.some(
    (check) => !deferred.includes(check) && fitness.lacking.includes(portOfCheck(check) as Port),
  );
  return shortfallOf(fitness) + (fails ? 2 * deferralWeight : deferralShortfall(host, destination, own, checks));
}

/** An evacuation asks about each host for each of its addresses. */
const indexes = new WeakMap<readonly Listener[], ReadonlyMap<Port, readonly Listener[]>>();

function indexOf(listeners: readonly Listener[]): ReadonlyMap<Port, readonly Listener[]> {
  const index = indexes.get(listeners) ?? Map.groupBy(listeners, ({ port }) => port);
  indexes.set(listeners, index);
  return index;
}
