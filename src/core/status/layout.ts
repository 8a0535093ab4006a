/**
 * Which services the cluster should have, and on which hosts they run. Services with the same IP address share a host, which
 * is named after its coordinator. Pure.
 */
import { hostNameOf } from "../api/control-host.ts";
import type { ControlStatus, NatsServerStatus, ServiceStatus } from "../api/status.ts";
import type { InstanceView } from "../api/views.ts";
import type { CertificateFact, Facts } from "./facts.ts";

export type Hosted<T> = T & { readonly host: string };

export interface Layout {
  readonly coordinators: readonly Hosted<ServiceStatus>[];
  /** Those beside agents too. */
  readonly trackers: readonly Hosted<ServiceStatus>[];
  readonly natsServers: readonly Hosted<NatsServerStatus>[];
  hostOfTracker(name: string): string;
  hostOfNats(name: string): string;
}

export function layoutOf(facts: Facts): Layout {
  return layoutOfServices(expectedServices(facts), facts.control);
}

export function layoutOfServices(services: readonly ServiceStatus[], control: ControlStatus): Layout {
  const hosts = new Map<string, string>();
  const named = ["coordinator", "hosted-tracker", "tracker"].flatMap((role) =>
    services.filter((one) => one.role === role),
  );
  for (const { address, name } of [...named, ...control.natsServers])
    if (address !== "" && name !== "" && !isServerId(name) && !hosts.has(address)) hosts.set(address, hostNameOf(name));
  const placed = services.map((one) => ({ ...one, host: hosts.get(one.address) ?? hostNameOf(one.name) }));
  const trackers = placed.filter(({ role }) => role !== "coordinator");
  const natsServers = control.natsServers.map((one) => ({
    ...one,
    host: hosts.get(one.address) ?? one.endpoint,
  }));
  const [ofTracker, ofNats] = [trackers, natsServers].map((all) => new Map(all.map(({ name, host }) => [name, host])));
  return {
    coordinators: placed.filter(({ role }) => role === "coordinator"),
    trackers,
    natsServers,
    hostOfTracker: (name) => ofTracker?.get(name) ?? hostNameOf(name),
    hostOfNats: (name) => ofNats?.get(name) ?? name,
  };
}

/** Undefined if the instance shares its host with no coordinator and no NATS server. */
export function controlHostOf({ name, privateAddresses }: InstanceView, layout: Layout): string | undefined {
  return [...layout.coordinators, ...layout.natsServers].find(
    ({ host, address }) => host === name || privateAddresses.some((own) => own === address),
  )?.host;
}

export function isRunning({ state }: ServiceStatus): boolean {
  return state === "ready" || state === "not-ready";
}

export function validCertificates({ access, nowMs }: Facts): readonly CertificateFact[] {
  return (access?.credentials ?? []).filter(({ revoked, expiresAtMs }) => !revoked && expiresAtMs > nowMs);
}

/**
 * The gossip remembers a removed service for a day, and a coordinator that has restarted never hears of a dead one. So the
 * certificates say which services should run. Without certificates, a service that has left in good order is not missed.
 */
function expectedServices(facts: Facts): readonly ServiceStatus[] {
  const { services } = facts.control;
  const certified = new Map(
    validCertificates(facts)
      .filter(({ role }) => role === "coordinator" || role === "tracker")
      .map((one) => [`${one.role} ${one.name}`, one]),
  );
  const keyOf = ({ role, name }: ServiceStatus): string => `${role} ${name}`;
  const isMissed = (one: ServiceStatus): boolean =>
    facts.access === undefined ? one.state === "dead" && one.role !== "hosted-tracker" : certified.has(keyOf(one));
  const seen = new Set(services.map(keyOf));
  // Without a leader, a coordinator of an earlier version lists no members.
  const unseen = facts.isPartial && facts.nodes === undefined ? [] : [...certified].filter(([key]) => !seen.has(key));
  return [
    ...services.filter((one) => isRunning(one) || isMissed(one)),
    ...unseen.map(([, { role, name }]): ServiceStatus => {
      return { name, role: role === "coordinator" ? role : "tracker", address: "", state: "dead", version: "" };
    }),
  ].toSorted((a, b) => a.name.localeCompare(b.name));
}

/** A NATS server without a server_name uses its random id. */
function isServerId(name: string): boolean {
  return /^N[A-Z2-7]{55}$/.test(name);
}
