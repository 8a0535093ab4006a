/** Drafts the configuration of a service for a host, as text with comments. Pure. */
import { syncSetting } from "../../../src/cluster/bus/nats-sync.ts";
import { serviceNames } from "../../../src/core/api/control-host.ts";
import { ports } from "../../../src/core/api/ports.ts";
import { familyOf, formatPrefix, isPrivateAddress, type Prefix } from "../../../src/core/flow/address.ts";
import { formatEndpoint } from "../../../src/runtime/endpoint.ts";
import { findFabric } from "./fabric.ts";
import type { HostAddress, HostFacts } from "./host-facts.ts";

export const draftedServices = ["agent", "coordinator", "gateway", "nats", "tracker"] as const;
export type DraftedService = (typeof draftedServices)[number];

export interface DraftOptions {
  /** Name of the service. Default: from the host's name. */
  readonly name?: string;
  /** Hosts that run a coordinator, a tracker and a NATS server. Default: this host. */
  readonly control?: readonly string[];
  /** Prefixes of the public addresses. */
  readonly publicPrefixes?: readonly Prefix[];
  readonly connectionEvents?: true;
  /** Default: from the host's addresses and routes. */
  readonly fabric?: readonly Prefix[];
}

export type Draft =
  | { readonly ok: true; readonly text: string }
  | { readonly ok: false; readonly message: string; readonly next: string };

const isPrivate = ({ address }: HostAddress): boolean => isPrivateAddress(address);

export function draftConfig(service: DraftedService, facts: HostFacts, options: DraftOptions): Draft {
  const fabric = service === "gateway" ? behindGateway(facts) : fabricAddress(facts);
  if (fabric === undefined) return noFabric(service, facts);
  const host = options.name ?? nameOf(facts.hostname);
  const parts: Parts = { host, facts, fabric, control: options.control ?? [fabric.address], options };
  if (service === "coordinator" && parts.options.publicPrefixes === undefined)
    return {
      ok: false,
      message: "the host does not show which public addresses the cluster has",
      next: "name their prefixes: baton config coordinator --public 203.0.113.0/24",
    };
  return { ok: true, text: `${[...header(service), ...bodies[service](parts)].join("\n")}\n` };
}

interface Parts {
  readonly host: string;
  readonly facts: HostFacts;
  readonly fabric: HostAddress;
  readonly control: readonly string[];
  readonly options: DraftOptions;
}

const bodies: Readonly<Record<DraftedService, (parts: Parts) => readonly string[]>> = {
  agent: ({ host, facts, fabric, control }) => [
    "# Name of this instance, unique in the cluster.",
    `name: "${host}"`,
    ...controlPlane(control, "coordinators", "trackers", "nats"),
    `# Addresses of ${fabric.device}. Each public address that is translated for this host needs one of its own.`,
    `privateAddresses: ${list(onDevice(facts, fabric.device).map(({ address }) => address))}`,
    "stateDirectory: /var/lib/baton/agent",
    "# Metrics and health over HTTP.",
    'admin: { listen: "127.0.0.1:9466" }',
  ],
  coordinator: ({ host, facts, fabric, control, options }) => [
    `name: "${options.name ?? serviceNames(host).coordinator}"`,
    "# Agents, gateways, operators and other coordinators connect here. The socket is for operators on this host.",
    `listen: ${list([formatEndpoint(fabric.address, ports.coordinator), "unix:/run/baton/coordinator.sock"])}`,
    ...controlPlane(control, "trackers", "nats"),
    `# The network that connects the cluster's hosts, found on ${fabric.device}. Traffic within it is never changed.`,
    `fabric: ${list((options.fabric ?? findFabric(facts, withOtherFamily(facts, fabric), options.publicPrefixes ?? [])).map(formatPrefix))}`,
    "# The public addresses. Gateways drop packets to those that are not mapped.",
    `publicPrefixes: ${list((options.publicPrefixes ?? []).map(formatPrefix))}`,
    ...(options.connectionEvents ? ["connectionEvents: true"] : []),
    ...gossip(fabric, ports.gossip, control),
    "# Metrics and health over HTTP.",
    `admin: { listen: "127.0.0.1:${ports.admin}" }`,
  ],
  gateway: ({ host, facts, fabric, control, options }) => [
    `name: "${host}"`,
    ...controlPlane(control, "coordinators"),
    "# Interface of the default route, towards the clients.",
    `publicDevice: ${facts.defaultDevice}`,
    "# Interface towards the instances. Their default route must lead to this host.",
    `fabricDevice: ${fabric.device}`,
    "# Public addresses whose packets are dropped until the first state arrives.",
    `publicPrefixes: ${list((options.publicPrefixes ?? []).map(formatPrefix))}`,
    "stateDirectory: /var/lib/baton/gateway",
    "# Metrics and health over HTTP.",
    'admin: { listen: "127.0.0.1:9467" }',
  ],
  nats: ({ host, fabric }) => [
    `server_name: "${host}"`,
    `listen: "${formatEndpoint(fabric.address, ports.nats)}"`,
    "# baton stores addresses, remaps and flow events here.",
    "# With sync_interval, NATS flushes each write before it confirms it. The two `enabled` let version 2.9 ignore that setting.",
    `jetstream { store_dir: "/var/lib/baton/nats", ${syncSetting} }`,
  ],
  tracker: ({ host, fabric, control, options }) => {
    const name = options.name ?? serviceNames(host).tracker;
    return [
      `name: "${name}"`,
      `listen: ${list([formatEndpoint(fabric.address, ports.tracker)])}`,
      "# The trackers that a new cluster starts with. Later ones need only their own entry.",
      `trackers: [{ name: "${name}", endpoint: "${formatEndpoint(fabric.address, ports.tracker)}" }]`,
      ...controlPlane(control, "nats"),
      "dataDirectory: /var/lib/baton/tracker",
      ...gossip(fabric, ports.trackerGossip, control),
      "# Metrics and health over HTTP.",
      'admin: { listen: "127.0.0.1:9465" }',
    ];
  },
};

function header(service: DraftedService): readonly string[] {
  const reference =
    service === "nats"
      ? "The documentation of nats-server explains every setting."
      : "docs/reference/configuration.md explains every setting.";
  return [`# Written by \`baton config ${service}\` from this host's network. ${reference}`];
}

function controlPlane(
  control: readonly string[],
  ...settings: readonly ("coordinators" | "trackers" | "nats")[]
): readonly string[] {
  const at = (port: number): string => list(control.map((host) => formatEndpoint(host, port)));
  const lines = {
    coordinators: `coordinators: ${at(ports.coordinator)}`,
    trackers: `trackers: ${at(ports.tracker)}`,
    nats: `nats: { servers: ${at(ports.nats)} }`,
  };
  return ["# Hosts of the control plane. One that responds is enough.", ...settings.map((setting) => lines[setting])];
}

function gossip(fabric: HostAddress, port: number, control: readonly string[]): readonly string[] {
  const seeds = control.flatMap((host) => [
    formatEndpoint(host, ports.gossip),
    formatEndpoint(host, ports.trackerGossip),
  ]);
  return [
    "# Trackers and coordinators find each other here, over UDP and TCP.",
    `gossip: { listen: "${formatEndpoint(fabric.address, port)}", seeds: ${list(seeds)} }`,
  ];
}

const list = (items: readonly string[]): string => `[${items.map((item) => JSON.stringify(item)).join(", ")}]`;

const onDevice = ({ addresses }: HostFacts, device: string): readonly HostAddress[] =>
  addresses.filter((candidate) => candidate.device === device);

/** The address, and those of the other family on its device. */
export function withOtherFamily(facts: HostFacts, own: HostAddress): readonly HostAddress[] {
  return [own, ...onDevice(facts, own.device).filter(({ address }) => familyOf(address) !== familyOf(own.address))];
}

/** Prefers a private address, and among those the device of the default route. */
function fabricAddress({ addresses, defaultDevice }: HostFacts): HostAddress | undefined {
  const rank = (candidate: HostAddress): number =>
    (isPrivate(candidate) ? 2 : 0) + (candidate.device === defaultDevice ? 1 : 0);
  return addresses.toSorted((one, other) => rank(other) - rank(one))[0];
}

/** The gateway's fabric is on another device than its default route, which leads to the clients. */
function behindGateway(facts: HostFacts): HostAddress | undefined {
  if (facts.defaultDevice === undefined) return undefined;
  return fabricAddress({
    ...facts,
    addresses: facts.addresses.filter(({ device }) => device !== facts.defaultDevice),
  });
}

function noFabric(service: DraftedService, facts: HostFacts): Draft {
  const devices = [...new Set(facts.addresses.map(({ device }) => device))].join(", ") || "none";
  if (service !== "gateway")
    return {
      ok: false,
      message: "this host has no address besides loopback",
      next: "connect it to the cluster's network, and try again",
    };
  return {
    ok: false,
    message: `a gateway needs a default route towards the clients, and another interface towards the instances; found the default route on ${facts.defaultDevice ?? "no interface"}, and addresses on ${devices}`,
    next: "give the second interface an address, and try again",
  };
}

/** A host name as baton accepts it: without domain, in lower case. */
function nameOf(hostname: string): string {
  const short = hostname.toLowerCase().split(".")[0] ?? "";
  return (
    short
      .replace(/[^a-z0-9-]+/g, "-")
      .replace(/^-+|-+$/g, "")
      .slice(0, 50) || "host"
  );
}
