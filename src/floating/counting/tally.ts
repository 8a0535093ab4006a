/** Counts and groups the connections of one floating address. It keeps no object for an ordinary TCP connection. */

import type { FlowGroups } from "../../core/api/drain.ts";
import { familyOf, type IpAddress, ipAddressFromWords, writeIpAddressWords } from "../../core/flow/address.ts";
import type { Protocol } from "../../core/flow/flow.ts";
import { largestGroups, networkBits, networksMax } from "../../core/flow/flow-summary.ts";
import { type ConntrackRecord, isTranslatedByIpvs, type Tuple } from "../../core/flow/observe.ts";
import { unreadDataOf } from "../../core/flow/signs.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { watchedMax } from "../../host/dataplane/nft/end-table.ts";
import type { TcpSocket } from "../../host/kernel/sockets/sock-diag-codec.ts";
import { PackedSockets } from "../../host/kernel/sockets/socket-list.ts";
import type { SocketRow } from "../../host/kernel/sockets/socket-row.ts";
import type { UdpFlow } from "./udp-flows.ts";
import type { ConnectionVisitor } from "./walk.ts";

/** A port with many waiting sockets must not hide the others. */
const waitingMax = { perPort: 32, all: 256 } as const;

export class Tally implements ConnectionVisitor {
  readonly entry: FloatingAddress;
  sockets = 0;
  /** The ids of the translated connections, and their ends behind this host's NAT. */
  readonly entryIds: number[] = [];
  readonly innerAddresses = new Set<IpAddress>();
  /** The agent asks the holder about each connection of IPVS, and restores each UDP flow after a firewall has removed it. */
  readonly ipvs: Tuple[] = [];
  readonly udpFlows: UdpFlow[] = [];
  /** Connections by their port at the floating address. */
  readonly ports: Readonly<Record<Protocol, Map<number, number>>> = { tcp: new Map(), udp: new Map() };
  /** The first TCP connections of the listing. The agent watches how they end. */
  readonly first = { sockets: new PackedSockets(), translated: [] as ConntrackRecord[] };
  /** The clients' addresses. They are collected only for a floating address with affinity. */
  readonly clients: Set<IpAddress> | undefined;
  /** Some of the sockets with unread data, and some with a retransmission. */
  readonly unread = new WaitingSockets();
  readonly unanswered = new WaitingSockets();
  /** The number of connections from each network of clients. The key is the network's prefix as a number. */
  readonly #networks = new Map<number, number>();
  readonly #isIpv4: boolean;
  readonly #words = new Uint32Array(4);
  #groups: FlowGroups | undefined;

  constructor(entry: FloatingAddress) {
    this.entry = entry;
    this.#isIpv4 = familyOf(entry.address) === 4;
    this.clients = entry.affinity === "client" ? new Set() : undefined;
  }

  get tcp(): number {
    return this.sockets + this.entryIds.length;
  }

  get udp(): number {
    return this.udpFlows.length;
  }

  get total(): number {
    return this.tcp + this.udp;
  }

  /** The ports and networks with the most connections. The result is cached, so read it only when the count is complete. */
  get groups(): FlowGroups {
    this.#groups ??= largestGroups({
      ports: Object.entries(this.ports).flatMap(([protocol, ports]) =>
        Array.from(ports, ([port, flows]) => ({ name: `${protocol}/${port}`, flows })),
      ),
      networks: this.#largestNetworks(),
    });
    return this.#groups;
  }

  onSocket(row: SocketRow): void {
    this.sockets++;
    if (this.sockets <= watchedMax) this.first.sockets.add(row);
    this.#group(this.ports.tcp, row.localPort, row.remoteWords);
    this.clients?.add(row.remote);
    if (row.unreadBytes > 0 && unreadDataOf(row) > 0) this.unread.offer(row);
    else if (row.unanswered > 0) this.unanswered.offer(row);
  }

  onTranslated(record: ConntrackRecord, inbound: Tuple): void {
    const { id, original, reply } = record;
    this.entryIds.push(id);
    if (this.entryIds.length <= watchedMax) this.first.translated.push(record);
    this.innerAddresses.add((original.destination === this.entry.address ? reply : original).source);
    if (isTranslatedByIpvs(record)) this.ipvs.push(original);
    writeIpAddressWords(inbound.source, this.#words);
    this.#group(this.ports.tcp, inbound.destinationPort, this.#words);
    this.clients?.add(original.source);
  }

  onUdp(flow: UdpFlow): void {
    this.udpFlows.push(flow);
    writeIpAddressWords(flow.client, this.#words);
    this.#group(this.ports.udp, flow.port, this.#words);
    this.clients?.add(flow.client);
  }

  #group(ports: Map<number, number>, port: number, client: Uint32Array): void {
    increment(ports, port);
    increment(
      this.#networks,
      this.#isIpv4 ? (client[3] ?? 0) >>> 8 : (client[0] ?? 0) * 2 ** 16 + ((client[1] ?? 0) >>> 16),
    );
  }

  /** Each client may have a network of its own, so only the largest get a name. */
  #largestNetworks(): FlowGroups["networks"] {
    const largest: { prefix: number; flows: number }[] = [];
    for (const [prefix, flows] of this.#networks) {
      if (flows <= (largest[networksMax - 1]?.flows ?? 0)) continue;
      largest.push({ prefix, flows });
      largest.sort((one, other) => other.flows - one.flows).splice(networksMax);
    }
    return largest.map(({ prefix, flows }) => {
      const words = this.#isIpv4 ? [0, 0, 0xffff, prefix << 8] : [prefix / 2 ** 16, prefix << 16, 0, 0];
      return { name: `${ipAddressFromWords(Uint32Array.from(words))}/${networkBits[this.#isIpv4 ? 4 : 6]}`, flows };
    });
  }
}

class WaitingSockets {
  readonly sockets: TcpSocket[] = [];
  readonly #byPort = new Map<number, number>();

  offer(row: SocketRow): void {
    if (this.sockets.length < waitingMax.all && increment(this.#byPort, row.localPort) <= waitingMax.perPort)
      this.sockets.push(row.toSocket());
  }
}

function increment(counts: Map<number, number>, key: number): number {
  const count = (counts.get(key) ?? 0) + 1;
  counts.set(key, count);
  return count;
}
