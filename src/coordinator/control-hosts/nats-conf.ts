/** Changes the text of a control host's nats.conf for a setting of its server, and keeps the operator's other lines. Pure. */

import { createHash, X509Certificate } from "node:crypto";
import { join } from "node:path";
import { managedClusterName } from "../../cluster/bus/stream-copies.ts";
import { ports } from "../../core/api/ports.ts";
import { formatEndpoint } from "../../runtime/endpoint.ts";
import type { ControlHost, ServerSetting } from "./plan.ts";

export interface RouteFiles {
  readonly certificate: string;
  readonly key: string;
  /** The certificates of all peers. */
  readonly peers: string;
}

export function routeFiles(directory: string): RouteFiles {
  const at = (name: string): string => join(directory, name);
  return { certificate: at("nats-route.pem"), key: at("nats-route.key"), peers: at("nats-route-peers.pem") };
}

const begin =
  "# baton's coordinator replaces the lines from here to the end of its section, and store_dir and server_name.";
const end = "# End of the coordinator's section.";
const sectionForm = new RegExp(`^${begin}\\r?\\n[^]*?^${end}\\r?\\n?`, "m");
const storeDirectoryForm = /^([^#\n]*\bstore_?dir\s*[:=]?\s*)("[^"\n]*"|'[^'\n]*'|[^\s,}]+)/im;
const generationForm = /\/generation-\d+[^/]*$/;
const serverNameForm = /^[ \t]*server_name\b.*\r?\n?/gim;
const usersForm = /^([ \t]*include\s+["']?(?:[^"'\n]*\/)?)nats-(?:users|accounts)\.conf/m;

/** What the text lacks so that a coordinator can manage its server. */
export function unmanageable(text: string): string | undefined {
  if (!storeDirectoryForm.test(text)) return "it has no store_dir";
  return usersForm.test(text) ? undefined : "it does not include nats-users.conf";
}

export function hasSection(text: string): boolean {
  return sectionForm.test(text);
}

export function clientPortIn(text: string): number {
  return Number(
    /^[ \t]*(?:listen|port)\s*[:=]?\s*["']?(?:\S*:)?(\d+)["']?\s*(?:#.*)?$/im.exec(text)?.[1] ?? ports.nats,
  );
}

export function storeDirectoryIn(text: string): string {
  return (storeDirectoryForm.exec(text)?.[2] ?? "").replace(/^["']|["']$/g, "");
}

export function clusterNameOf({ generation, peers }: ServerSetting): string | undefined {
  return peers === undefined ? undefined : managedClusterName(generation);
}

/**
 * For a host that has left. Its former peers call a route that they have learnt from each other again and again, until its port is
 * closed. The server needs one route to start.
 */
export function withoutPeers(text: string): string {
  const own = formatEndpoint("127.0.0.1", ports.route);
  return text.replace(sectionForm, (section) =>
    section.replace(/^( {2}listen: ).*$/m, `$1"${own}"`).replace(/^( {2}routes: ).*$/m, `$1["nats://${own}"]`),
  );
}

/** The first generation is the operator's own, and stays as it is. */
export function configured(text: string, host: ControlHost, setting: ServerSetting, files: RouteFiles): string {
  const { generation, peers } = setting;
  if (generation === 0) return text;
  const base = storeDirectoryIn(text).replace(generationForm, "");
  // A host that joins again must not find the votes of its earlier server.
  const own = pinOf(host.routeCertificate).slice(0, 8);
  const directory = join(base, `generation-${generation}-${peers === undefined ? "single" : "cluster"}-${own}`);
  const others = text
    .replace(sectionForm, "")
    .replace(serverNameForm, "")
    .replace(storeDirectoryForm, (_line, before: string) => before + JSON.stringify(directory))
    .replace(usersForm, "$1nats-users.conf");
  const cluster = peers === undefined ? [] : clusterLines(host, generation, peers, files);
  return [others.trimEnd(), begin, `server_name: "${host.server}"`, ...cluster, end, ""].join("\n");
}

/**
 * A route has all permissions. So the servers accept only each other's own certificates, not those of the cluster's
 * authority. nats-server closes the routes of a certificate that is no longer pinned.
 */
function clusterLines(host: ControlHost, generation: number, peers: readonly ControlHost[], files: RouteFiles) {
  const list = (items: readonly string[]): string => `[${items.map((item) => JSON.stringify(item)).join(", ")}]`;
  return [
    "cluster {",
    `  name: "${managedClusterName(generation)}"`,
    `  listen: "${formatEndpoint(host.address, ports.route)}"`,
    `  routes: ${list(peers.map(({ address }) => `nats://${formatEndpoint(address, ports.route)}`))}`,
    // By default, a server takes minutes to notice that a peer is gone.
    '  ping_interval: "2s"',
    "  ping_max: 4",
    "  tls {",
    `    cert_file: ${JSON.stringify(files.certificate)}`,
    `    key_file: ${JSON.stringify(files.key)}`,
    `    ca_file: ${JSON.stringify(files.peers)}`,
    `    pinned_certs: ${list(peers.map(({ routeCertificate }) => pinOf(routeCertificate)))}`,
    "    timeout: 5",
    "  }",
    "}",
  ];
}

function pinOf(certificate: string): string {
  const key = new X509Certificate(certificate).publicKey.export({ type: "spki", format: "der" });
  return createHash("sha256").update(key).digest("hex");
}
