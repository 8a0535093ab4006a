/** What every drain does, whichever way its address has moved. Each test continues the one before. */

import { execFileSync } from "node:child_process";
import { isIPv6 } from "node:net";
import { afterAll, beforeAll, expect, it } from "vitest";
import { noEnds } from "../../../src/core/api/end-counts.ts";
import type { EndCounts, RemapFlows } from "../../../src/core/api/remap.ts";
import { eventually } from "../dual-lab.ts";
import { Actor } from "../kernel/actor.ts";
import { Namespace } from "../kernel/namespace.ts";
import type { EndCalls } from "./ends.script.ts";

/** An address at its first holder, the source. */
export interface Drained {
  readonly address: string;
  readonly namespaces: Readonly<Record<"source" | "client", string>>;
  move(): Promise<void>;
  /** The connections that baton reports at the source. */
  count(): Promise<number | undefined>;
  /** Who has ended connections. Absent if no agent runs. */
  report?(): Promise<Pick<RemapFlows, "ended" | "interrupted"> | undefined>;
  cutPorts(ports: readonly number[]): Promise<unknown>;
  /** Returns the number of connections that baton reports as cut by this call. */
  cutAll(): Promise<number>;
}

type End = Actor<EndCalls>;

/** The source's NAT passes the ports of the container and the redirected ones on to {@link serverPorts}. */
const backends = { socket: 6_000, container: 6_010, redirected: 6_020 } as const;
type Backend = keyof typeof backends;
const kinds = Object.keys(backends) as Backend[];
const serverPorts = [backends.socket, backends.socket + 1];
const stoppingPort = backends.socket + 2;
/** Each backend has a connection for each use. The one that is `chosen` has the backend's second port. */
const uses = ["silent", "chosen", "closed", "reset", "aborted", "upload", "download"] as const;
type Use = (typeof uses)[number];

const allEnds: EndCounts = {
  closedByClient: 2 * kinds.length,
  closedByServer: kinds.length + 2,
  resetByClient: kinds.length,
  resetByServer: kinds.length,
};

class Ends {
  readonly client: End;
  readonly servers: Readonly<Record<Backend, End>>;

  constructor(client: End, source: End, container: End) {
    this.client = client;
    this.servers = { socket: source, container, redirected: source };
  }

  async each(use: Use, act: (name: string, client: End, server: End) => Promise<unknown>): Promise<void> {
    for (const kind of kinds) await act(`${use} ${kind}`, this.client, this.servers[kind]);
  }

  async open(name: string, kind: Backend, address: string, port: number = backends[kind]): Promise<void> {
    await this.client.call("open", name, address, port);
    await hears(this.servers[kind], name, "open");
  }
}

function hears(end: End, name: string, text: string): Promise<void> {
  return eventually(async () => `${name}: ${await end.call("heard", name)}`, `${name}: ${text}`);
}

async function carries(name: string, from: End, to: End): Promise<void> {
  await from.call("say", name, "data");
  await hears(to, name, "data");
}

async function shutDown(name: string, from: End, to: End): Promise<void> {
  await from.call("shutDown", name);
  await hears(to, name, "FIN");
}

async function areReset(name: string, client: End, server: End): Promise<void> {
  await hears(client, name, "ECONNRESET");
  await hears(server, name, name.endsWith("container") ? "ECONNRESET" : "ECONNABORTED");
}

function shell(namespace: string, script: string): string {
  return execFileSync("ip", ["netns", "exec", namespace, "sh", "-ec", script], { encoding: "utf8" });
}

/** Like Docker, the source drops invalid packets that it would forward. */
function containerScript(container: string, address: string): string {
  const [ip, host, inner, length] = isIPv6(address)
    ? ["ip6", "fd44::1", "fd44::2", "64 nodad"]
    : ["ip", "10.244.0.1", "10.244.0.2", "24"];
  const rules = serverPorts.flatMap((port, index) => [
    `tcp dport ${backends.container + index} dnat to ${isIPv6(inner) ? `[${inner}]` : inner}:${port}`,
    `tcp dport ${backends.redirected + index} dnat to :${port}`,
  ]);
  return `sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv6.conf.default.accept_dad=0
ip link add pod0 up type veth peer name eth0 netns ${container}
ip address add ${host}/${length} dev pod0
ip -n ${container} link set eth0 up
ip -n ${container} address add ${inner}/${length} dev eth0
ip -n ${container} route add default via ${host}
nft 'table ${ip} published {
  chain ports { type nat hook prerouting priority dstnat; ${rules.join("; ")}; }
  chain passing { type filter hook forward priority filter; ct state invalid drop; }
}'`;
}

async function connectEnds({ address, namespaces }: Drained, resources: AsyncDisposableStack): Promise<Ends> {
  const container = resources.use(new Namespace("drain-pod")).name;
  shell(namespaces.source, containerScript(container, address));
  const start = async (name: string) => resources.use(await Actor.start<EndCalls>({ name }, "../drain/ends.script.ts"));
  const ends = new Ends(await start(namespaces.client), await start(namespaces.source), await start(container));
  for (const server of new Set(Object.values(ends.servers)))
    for (const port of serverPorts) await server.call("listen", port);
  for (const kind of kinds)
    for (const use of uses) await ends.open(`${use} ${kind}`, kind, address, backends[kind] + Number(use === "chosen"));
  await ends.open("abandoned", "socket", address);
  await ends.servers.socket.call("listen", stoppingPort);
  await ends.open("stopped", "socket", address, stoppingPort);
  return ends;
}

export function drainSuite(start: (resources: AsyncDisposableStack) => Promise<Drained>): void {
  const resources = new AsyncDisposableStack();
  let drained: Drained;
  let ends: Ends;
  const counts = (connections: number) => eventually(() => drained.count(), connections);
  async function hasEnded(expected: Partial<EndCounts>): Promise<void> {
    const ended = { ...noEnds, ...expected };
    const reported = async () => {
      const report = await drained.report?.();
      return { ended: report?.ended, interrupted: report?.interrupted };
    };
    // Of the connections that the server closes, only the first one ends with its listener.
    if (drained.report) await eventually(reported, { ended, interrupted: 1 + ended.resetByServer });
  }

  beforeAll(async () => {
    drained = await start(resources);
    ends = await connectEnds(drained, resources);
    await drained.move();
  });

  afterAll(() => resources.disposeAsync());

  it("counts each connection once (D33)", () => counts(uses.length * kinds.length + 2));

  it("counts a connection as interrupted that ends with its server (R34, Z22)", async () => {
    await ends.servers.socket.call("stop", stoppingPort);
    await counts(uses.length * kinds.length + 1);
    await hasEnded({ closedByServer: 1 });
  });

  it("does not count a socket that its process has closed, although the client stays (R8)", async () => {
    await ends.servers.socket.call("close", "abandoned");
    await counts(uses.length * kinds.length);
    expect(shell(drained.namespaces.source, `ss -Htn state fin-wait-2 sport = ${backends.socket}`)).not.toBe("");
  });

  it("counts half-closed connections, which carry data, and none that were closed or reset (R8)", async () => {
    await ends.each("upload", (name, client, server) => shutDown(name, server, client));
    for (const use of ["download", "closed"] as const) await ends.each(use, shutDown);
    await ends.each("closed", (name, client, server) => shutDown(name, server, client));
    await ends.each("reset", (name, client) => client.call("reset", name));
    await ends.each("aborted", (name, _client, server) => server.call("reset", name));
    await counts(4 * kinds.length);
    await ends.each("upload", carries);
    await ends.each("download", (name, client, server) => carries(name, server, client));
    await ends.each("upload", shutDown);
    await ends.each("download", (name, client, server) => shutDown(name, server, client));
    await counts(2 * kinds.length);
    await hasEnded(allEnds);
  });

  it("cuts the chosen connections, and no others", async () => {
    await drained.cutPorts(kinds.map((kind) => backends[kind] + 1));
    await ends.each("chosen", areReset);
    await counts(kinds.length);
    await ends.each("silent", carries);
    await hasEnded(allEnds);
  });

  it("resets both ends at a cut, although neither sends, and leaves no table (D35)", async () => {
    expect(await drained.cutAll()).toBe(kinds.length);
    await ends.each("silent", areReset);
    expect(shell(drained.namespaces.source, "nft list tables")).not.toContain("baton_cut");
  });
}
