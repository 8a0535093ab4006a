/**
 * Finds the UDP flows of one address whose socket is gone, or whose server reads nothing.
 *
 * If the server has closed a socket, its flows end. baton does not report them as given up.
 */

import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { HungServers } from "../../core/flow/hung-servers.ts";
import { type ConntrackRecord, isTranslated } from "../../core/flow/observe.ts";
import { eachEntry } from "../../host/connections/kernel-samples.ts";
import { floatingTable } from "../../host/dataplane/floating/layout.ts";
import { udpSet } from "../../host/dataplane/floating/sets.ts";
import { mayTake } from "../../host/dataplane/nft/virtual-services.ts";
import { conntrackUsage, openConntrack } from "../../host/kernel/conntrack/conntrack.ts";
import { listIpvsServices } from "../../host/kernel/ipvs.ts";
import { type SetElement, streamSetElements } from "../../host/kernel/nftables/set-elements.ts";
import { type ProcSocket, socketsBeside } from "../../host/kernel/sockets/proc-sockets.ts";
import { eachInSlices, type Slices } from "../../runtime/slices.ts";
import { type UdpFlow, udpFlowOf } from "../counting/udp-flows.ts";
import type { Containers } from "./containers.ts";

/** Where datagrams arrive after this host's NAT. */
interface End {
  readonly address: IpAddress;
  readonly port: number;
}

interface Server extends End {
  readonly flows: UdpFlow[];
  sockets: readonly ProcSocket[];
}

/** A listing may miss a socket, and a server that reloads may bind its port again. */
const goneMs = 700;
const textOf = ({ address, port }: End): string => `${address} ${port}`;

export class UdpServers {
  readonly #address: IpAddress;
  readonly #containers: Containers;
  readonly #slices: Slices;
  /** Each socket's unread bytes at the last sample, by the socket's inode. */
  #unread: ReadonlyMap<number, number> = new Map();
  /** When each server last had a socket. Lacks the servers whose sockets this host can't see. */
  #boundMs: ReadonlyMap<string, number> = new Map();
  /** Where this host's NAT sends each flow. The map is read again after each count. */
  #translations: { readonly flows: readonly UdpFlow[]; readonly ends: ReadonlyMap<string, End> } | undefined;
  /** Where this host's NAT sends each port. This serves the flows that outlive their tracking entries. */
  readonly #published = new Map<number, End>();

  constructor(address: IpAddress, containers: Containers, slices: Slices) {
    this.#address = address;
    this.#containers = containers;
    this.#slices = slices;
  }

  async find(flows: readonly UdpFlow[], judge: HungServers): Promise<Record<"gone" | "hung", UdpFlow[]>> {
    const nowMs = this.#slices.clock.monotonicMs();
    const servers = flows.length === 0 ? [] : await this.#servers(flows);
    const boundMs = new Map<string, number>();
    const virtual = servers.length === 0 ? [] : listIpvsServices();
    const gone = servers.flatMap((server) => {
      if (virtual.some(({ service }) => mayTake(service, server.address, "udp", server.port))) return [];
      const lastMs = this.#boundMs.get(textOf(server));
      const isBound = server.sockets.length > 0;
      if (isBound || lastMs !== undefined || server.address === this.#address)
        boundMs.set(textOf(server), isBound ? nowMs : (lastMs ?? nowMs));
      return !isBound && nowMs - (lastMs ?? nowMs) >= goneMs ? server.flows : [];
    });
    this.#boundMs = boundMs;
    // Each socket is judged alone. The replies show whether another one serves the port.
    const readings = servers.flatMap((server) =>
      server.sockets.map(({ inode: id, unreadBytes }) => {
        const isServed = unreadBytes < (this.#unread.get(id) ?? 0);
        return { server, id, port: id, unreadBytes, unsentBytes: 0, isServed };
      }),
    );
    this.#unread = new Map(readings.map(({ id, unreadBytes }) => [id, unreadBytes]));
    const stuck = [...new Set(judge.judge(readings, nowMs).map(({ server }) => server))].flatMap((each) => each.flows);
    const replying = stuck.length === 0 ? undefined : await this.#replyingPorts(judge.limits.hungMs);
    return { gone, hung: stuck.filter(({ port }) => !replying?.has(port)) };
  }

  async #servers(flows: readonly UdpFlow[]): Promise<Server[]> {
    if (this.#translations?.flows !== flows) this.#translations = { flows, ends: await this.#innerEnds() };
    const { ends } = this.#translations;
    const servers = new Map<string, Server>();
    const add = (flow: UdpFlow): void => {
      const { address, port } =
        ends.get(`${flow.client} ${flow.clientPort} ${flow.port}`) ?? this.#published.get(flow.port) ?? flow;
      const server = servers.get(textOf({ address, port })) ?? { address, port, flows: [], sockets: [] };
      server.flows.push(flow);
      servers.set(textOf(server), server);
    };
    await eachInSlices(flows, add, this.#slices);
    for (const [address, own] of Map.groupBy(servers.values(), (server) => server.address)) {
      const pids =
        address === this.#address ? ["self" as const] : await this.#containers.pidsAt(new Set([address]), this.#slices);
      const all = await Promise.all(pids.map((pid) => socketsBeside(pid, "udp", this.#slices)));
      const receiving = all.flat().filter(({ local }) => [address, "0.0.0.0", "::"].includes(local));
      const byPort = Map.groupBy(receiving, ({ localPort }) => localPort);
      for (const server of own) server.sockets = byPort.get(server.port) ?? [];
    }
    return [...servers.values()];
  }

  async #innerEnds(): Promise<ReadonlyMap<string, End>> {
    const ends = new Map<string, End>();
    const take = ({ original, reply }: ConntrackRecord): void => {
      if (!isTranslated({ original, reply })) return;
      const [outer, inner] = original.destination === this.#address ? [original, reply] : [reply, original];
      const end = { address: inner.source, port: inner.sourcePort };
      ends.set(`${outer.source} ${outer.sourcePort} ${outer.destinationPort}`, end);
      if (outer === original) this.#published.set(outer.destinationPort, end);
    };
    if (conntrackUsage()?.count) await eachEntry(this.#address, take, this.#slices.signal, "udp");
    return ends;
  }

  /**
   * Returns the ports that have replied within `hungMs`. The queue of an overloaded server does not shrink either, but its replies
   * renew its flows.
   */
  async #replyingPorts(hungMs: number): Promise<ReadonlySet<number>> {
    using netfilter = openConntrack();
    const family = familyOf(this.#address);
    const ports = new Set<number>();
    const take = ({ key, ageMs }: SetElement): void => {
      const flow = ageMs < hungMs ? udpFlowOf(family, key) : undefined;
      if (flow?.address === this.#address) ports.add(flow.port);
    };
    await eachInSlices(streamSetElements(netfilter, floatingTable(family), udpSet), take, this.#slices);
    return ports;
  }
}
