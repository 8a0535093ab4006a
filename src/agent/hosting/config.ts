/**
 * The agent's setting `hosting`: whether it hosts a tracker, and how.
 *
 * `true`, `false` and `closed` are short forms of a section with only that setting. Everything else has a default.
 */

import { isIPv4 } from "node:net";
import { z } from "zod";
import { type GossipSection, gossipSection, seedsMax } from "../../cluster/membership/config.ts";
import { type IpAddress, parseIpAddress } from "../../core/flow/address.ts";
import type { HostingReadiness } from "../../core/placement/candidate.ts";
import type { HostedPort } from "../../host/dataplane/agent/agent-host.ts";
import { endpointField, listenField } from "../../runtime/config-fields.ts";
import { parseEndpoint } from "../../runtime/endpoint.ts";
import type { LogLevel } from "../../runtime/log.ts";
import { rebuildField, streamField, type TrackerSetup } from "../../tracker/setup.ts";

const defaultTrackerPort = 7410;
const defaultGossipPort = 7420;

const hostingSection = z.strictObject({
  enabled: z.boolean().default(true),
  /** closed: the tracker keeps its shards and gets no new ones. */
  readiness: z.enum(["ready", "closed"]).default("ready"),
  /** Endpoints on which the tracker listens. Default: port 7410 of the first private address. */
  listen: z.array(endpointField).min(1).max(16).exactOptional(),
  /** Endpoint that other members connect to. Default: the first of `listen`. */
  advertise: endpointField.exactOptional(),
  /** Directory of the tracker's database. Default: `tracker` in the state directory. */
  dataDirectory: z.string().min(1).exactOptional(),
  stream: streamField,
  rebuild: rebuildField,
  /**
   * Default: port 7420 of the first private address, with port 7420 of all coordinators' and trackers' hosts as seeds.
   */
  gossip: gossipSection.exactOptional(),
  /** Admin endpoint of the tracker. The agent has its own. */
  admin: z.strictObject({ listen: listenField }).exactOptional(),
});

export type HostingSection = z.infer<typeof hostingSection>;

const shortForms: readonly (readonly [unknown, object])[] = [
  [true, {}],
  [false, { enabled: false }],
  ["closed", { readiness: "closed" }],
];

export const hostingField = z
  .codec(z.unknown(), hostingSection, {
    decode: (setting) => (shortForms.find(([short]) => short === setting)?.[1] ?? setting) as HostingInput,
    encode: (section) => section,
  })
  .prefault(false);

type HostingInput = z.input<typeof hostingSection>;

export interface HostingHost {
  readonly name: string;
  readonly hosting: HostingSection;
  readonly privateAddresses: readonly string[];
  readonly stateDirectory: string;
  readonly coordinators: readonly string[];
  readonly trackers: readonly string[];
  readonly nats: { readonly servers: readonly string[] };
  readonly shards: number;
  readonly identity?: string | undefined;
  readonly log: { readonly level: LogLevel };
}

export interface HostingPlan {
  readonly setup: TrackerSetup;
  readonly gossip: GossipSection;
  /** Readiness while the host is not draining. */
  readonly readiness: Exclude<HostingReadiness, "draining">;
}

/** The endpoints at which clients reach the hosted tracker. None without hosting. */
export function hostedPlaces(host: HostingHost): readonly string[] {
  if (!host.hosting.enabled) return [];
  const { endpoint, listen } = planHosting(host).setup;
  return [endpoint, ...listen];
}

/** The complete settings, with defaults filled in. */
export function planHosting(host: HostingHost): HostingPlan {
  const { name, hosting, stateDirectory, nats, shards, identity, log } = host;
  const listen = hosting.listen ?? [`${ownHost(host)}:${defaultTrackerPort}`];
  return {
    setup: {
      name,
      endpoint: hosting.advertise ?? listen[0] ?? "",
      listen,
      identity,
      nats,
      dataDirectory: hosting.dataDirectory ?? `${stateDirectory}/tracker`,
      shards,
      stream: hosting.stream,
      rebuild: hosting.rebuild,
      admin: hosting.admin,
      log,
    },
    gossip: hosting.gossip ?? gossipSection.parse(gossipDefaults(host)),
    readiness: hosting.readiness,
  };
}

/**
 * Ports that other members connect to. If the tracker listens on a host name, its address is not known here, and the
 * port counts for all addresses.
 */
export function hostedPorts({ setup, gossip }: HostingPlan): HostedPort[] {
  const tracker = setup.listen.flatMap((text): HostedPort[] => {
    const endpoint = parseEndpoint(text);
    return endpoint?.kind === "tcp" ? portAt("tcp", endpoint.host, endpoint.port) : [];
  });
  const { host, port } = gossip.listen;
  return [...tracker, ...portAt("tcp", host, port), ...portAt("udp", host, port)];
}

function portAt(protocol: HostedPort["protocol"], host: string, port: number): HostedPort[] {
  // Port 0 stands for any free port, which is only known once it is open.
  if (port === 0) return [];
  const address = parseIpAddress(host);
  if (address === undefined || isAnyAddress(address)) return [{ protocol, address: undefined, port }];
  return [{ protocol, address, port }];
}

function isAnyAddress(address: IpAddress): boolean {
  return address === "0.0.0.0" || address === "::";
}

function gossipDefaults(host: HostingHost): z.input<typeof gossipSection> {
  return { listen: `${ownHost(host)}:${defaultGossipPort}`, seeds: seedsOf(host) };
}

/** Coordinators and trackers gossip, by default on the same port. */
export function seedsOf({ coordinators, trackers }: Pick<HostingHost, "coordinators" | "trackers">): string[] {
  const hosts = [...coordinators, ...trackers].flatMap((text) => {
    const endpoint = parseEndpoint(text);
    return endpoint?.kind === "tcp" ? [bracketed(endpoint.host)] : [];
  });
  return [...new Set(hosts)].slice(0, seedsMax).map((host) => `${host}:${defaultGossipPort}`);
}

/** The default host of the endpoints. */
export function ownHost({ privateAddresses }: Pick<HostingHost, "privateAddresses">): string {
  return bracketed(privateAddresses.find((address) => isIPv4(address)) ?? privateAddresses[0] ?? "");
}

function bracketed(host: string): string {
  return host.includes(":") ? `[${host}]` : host;
}
