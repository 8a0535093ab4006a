/**
 * Finds the servers that have clients at this host's own addresses, such as a backend of another host's proxy. A drain moves no such
 * address, so those clients fail when the host is switched off (SPEC V39).
 */
import { type OtherServer, otherServersMax } from "../../core/api/drain.ts";
import { type IpAddress, isLinkScoped } from "../../core/flow/address.ts";
import type { Protocol } from "../../core/flow/flow.ts";
import { type ConntrackRecord, isTranslated, isUnanswered, type SocketEnds } from "../../core/flow/observe.ts";
import type { Port } from "../../core/flow/port.ts";
import { type Arrivals, isBatonPort, mayBeClient, withClients } from "../../core/serving/server-ports.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import { openConntrack } from "../kernel/conntrack/conntrack.ts";
import { listAddresses } from "../kernel/devices/device.ts";
import { openRouteSocket } from "../kernel/routing/rtnetlink.ts";
import { openSockDiag } from "../kernel/sockets/sock-diag.ts";
import type { SocketRow } from "../kernel/sockets/socket-row.ts";
import { scanTcpSockets } from "../kernel/sockets/socket-scan.ts";
import { eachEntry } from "./kernel-samples.ts";
import { type HostListener, isLoopback, listensAt, listListeners, sorterOf } from "./listeners.ts";
import { programAt, type ServerEnd } from "./socket-programs.ts";

/** Whether a connection belongs to an address that the drain moves. */
export type IsDrained = (ends: SocketEnds) => boolean;

/** The clients of one port. */
interface Clients extends Arrivals {
  readonly listener: HostListener;
  /** Leads to the program. */
  end: ServerEnd | undefined;
}

/** A connection that has ended within this time counts. */
const recentMs = 10_000;
/** How long Linux keeps a socket in TIME_WAIT. */
const timeWaitMs = 60_000;
/** The same for an entry of connection tracking, by default. */
const trackedTimeWaitSeconds = 120;
const states = ["ESTABLISHED", "CLOSE_WAIT", "FIN_WAIT1", "TIME_WAIT"] as const;
/** Each address takes a listing of the connection table. Only containers and UDP servers need it. */
const trackedAddressesMax = 8;
const sliceMs = 4;
const sshPort = 22;
const loginPrograms: readonly string[] = ["sshd", "sshd-session", "dropbear"];

/** Leaves out logins, baton's default ports, and clients on this host. Sees UDP clients only with connection tracking. @throws KernelError */
export async function findOtherServers(isDrained: IsDrained, signal: AbortSignal): Promise<OtherServer[]> {
  const census = new Census(isDrained);
  if (census.isEmpty) return [];
  await eachInSlices(
    scanTcpSockets({ states }, (row) => census.noteSocket(row)),
    () => undefined,
    { sliceMs, signal },
  );
  for (const [own, protocol] of census.tracked())
    await eachEntry(own, (one) => census.noteEntry(one), signal, protocol);
  const servers: OtherServer[] = [];
  for (const { listener, open, end } of census.withClients().sort((one, other) => other.open - one.open)) {
    const program = programAt(end === undefined ? [] : [end]);
    if (loginPrograms.includes(program)) continue;
    if (servers.push({ port: portOf(listener), program, connections: open }) === otherServersMax) break;
  }
  return servers;
}

const portOf = ({ protocol, port }: Pick<HostListener, "protocol" | "port">): Port => `${protocol}/${port}`;

/** Counts the clients of the host's listeners. */
class Census {
  readonly #isDrained: IsDrained;
  readonly #own: ReadonlySet<IpAddress>;
  readonly #listeners: ReadonlyMap<Port, readonly HostListener[]>;
  readonly #clients = new Map<Port, Clients>();

  constructor(isDrained: IsDrained) {
    using routes = openRouteSocket();
    using diag = openSockDiag();
    using netfilter = openConntrack();
    this.#isDrained = isDrained;
    const addresses = listAddresses(routes).map(({ address }) => address);
    this.#own = new Set(addresses.filter((address) => !isLoopback(address) && !isLinkScoped(address)));
    const all = listListeners({ diag, netfilter });
    const sort = sorterOf(all);
    // Other UDP sockets only ask, as a resolver's do.
    const configured = new Set([...this.#own].flatMap((address) => sort({ address, isPublic: false }).configured));
    const servers = all.filter((one) =>
      one.protocol === "udp" ? configured.has(one) : one.port !== sshPort && !isBatonPort(one.protocol, one.port),
    );
    this.#listeners = Map.groupBy(servers, portOf);
  }

  get isEmpty(): boolean {
    return this.#listeners.size === 0;
  }

  /** The addresses and protocols whose clients have no socket of their own. */
  tracked(): [IpAddress, Protocol][] {
    const needing = [...this.#listeners.values()]
      .flat()
      .filter(({ protocol, via }) => protocol === "udp" || via !== "socket");
    return (["tcp", "udp"] as const).flatMap((protocol) =>
      [...this.#own]
        .filter((own) => needing.some((one) => one.protocol === protocol && listensAt(one, own)))
        .slice(0, trackedAddressesMax)
        .map((own): [IpAddress, Protocol] => [own, protocol]),
    );
  }

  noteSocket(row: SocketRow): void {
    const hasEnded = row.state === "TIME_WAIT";
    if ((hasEnded && row.expiresInMs < timeWaitMs - recentMs) || !this.#own.has(row.local)) return;
    const clients = this.#clientsAt("tcp", row);
    if (clients === undefined) return;
    clients[hasEnded ? "ended" : "open"]++;
    const { listener } = clients;
    // The program's other sockets may all be closed.
    if (listener.via === "socket")
      clients.end ??= { via: "socket", socket: { ...row.toSocket(), inode: listener.inode } };
  }

  noteEntry(entry: ConntrackRecord): void {
    const { protocol, original, reply, tcpState, timeoutSeconds = 0 } = entry;
    if (isUnanswered(entry) || (protocol === "tcp" && !isTranslated(entry))) return;
    const isOpen = protocol === "udp" || tcpState === "ESTABLISHED";
    const isRecent = tcpState === "TIME_WAIT" && timeoutSeconds >= trackedTimeWaitSeconds - recentMs / 1_000;
    const { destination: local, destinationPort: localPort, source: remote, sourcePort: remotePort } = original;
    if (!(isOpen || isRecent) || !this.#own.has(local) || !mayBeClient(protocol, remotePort)) return;
    const clients = this.#clientsAt(protocol, { local, localPort, remote, remotePort });
    if (clients === undefined) return;
    clients[isOpen ? "open" : "ended"]++;
    clients.end ??=
      protocol === "udp"
        ? { via: "udp", address: local, port: localPort }
        : { via: "nat", address: reply.source, port: reply.sourcePort };
  }

  withClients(): Clients[] {
    return withClients([...this.#clients.values()]);
  }

  /** Undefined if the connection has not come from another host to a server. */
  #clientsAt(protocol: Protocol, ends: SocketEnds): Clients | undefined {
    const port = portOf({ protocol, port: ends.localPort });
    const listener = this.#listeners.get(port)?.find((one) => listensAt(one, ends.local));
    if (listener === undefined || this.#own.has(ends.remote) || isLoopback(ends.remote) || this.#isDrained(ends))
      return undefined;
    const clients = this.#clients.get(port) ?? { listener, open: 0, ended: 0, end: undefined };
    this.#clients.set(port, clients);
    return clients;
  }
}
