/** Keeps a node's kernel in step with the balanced addresses and the peers' claims, and decides the node's own claims. */

import { addressFamilies, familyOf, type IpAddress } from "../core/flow/address.ts";
import { overheadBytes } from "../core/remap/channel.ts";
import { type BalancedPort, hopOf, idOf, tunnelDevice } from "../host/dataplane/balanced/layout.ts";
import { lingerMs } from "../host/dataplane/balanced/sets.ts";
import { reportPort } from "../host/dataplane/nft/peer-protocol.ts";
import { deleteDevice, listDevices } from "../host/kernel/devices/device.ts";
import { addressFamily, KernelSocket, socketType } from "../host/kernel/libc.ts";
import { openRouteSocket } from "../host/kernel/routing/rtnetlink.ts";
import { socketAddress } from "../host/kernel/sockets/raw-socket.ts";
import type { Clock } from "../runtime/clock.ts";
import { type Claimants, type ClaimingNode, chooseClaimants } from "./claimants.ts";
import { Heartbeats } from "./heartbeats.ts";
import { addressesInUse, isOnLink, type NodeSettings, outsideDevices } from "./outside.ts";
import { BalancedTables } from "./tables.ts";
import { type KeptTunnel, keepTunnel } from "./tunnel.ts";

export interface BalancedSettings extends NodeSettings {
  /** This node's end of the tunnel. */
  readonly local: IpAddress;
  readonly tunnelPort: number;
}

/** While an address has too many claimants, a claim outlasts its last new connection only by this time. */
const crowdedLingerMs = 30_000;
/** The kernel's clock is coarser than this process's. */
const clockSlackMs = 50;
const mtuMax = 65_000;
const udpHeadersBytes = 28;

export class BalancedNode implements Disposable {
  readonly #resources = new DisposableStack();
  readonly #routes = this.#resources.use(openRouteSocket());
  readonly #socket = this.#resources.use(new KernelSocket("UDP socket", addressFamily.inet, socketType.datagram, 0));
  readonly tables: BalancedTables = this.#resources.use(new BalancedTables());
  readonly heartbeats: Heartbeats = new Heartbeats();
  readonly claimed = new Set<IpAddress>();
  readonly #settings: BalancedSettings;
  readonly #clock: Clock;
  addresses: ReadonlySet<IpAddress> = new Set();
  claimants: Claimants = { asked: new Map(), crowded: new Map() };
  #ports: readonly BalancedPort[] = [];
  #peers: readonly ClaimingNode[] = [];
  /** The addresses for which {@link survey} has searched the connection table. */
  #surveyed: ReadonlySet<IpAddress> = new Set();
  /** When a listing has last found a connection of the address. Listings are costly. */
  readonly #inUseMs = new Map<IpAddress, number>();
  #tunnel: (KeptTunnel & { readonly wanted: string }) | undefined;
  #heartbeat = new Uint8Array();
  #beatMs = 0;
  #isKeeping = false;
  #isStale = false;

  constructor(settings: BalancedSettings, clock: Clock) {
    this.#clock = clock;
    this.#settings = settings;
  }

  set(ports: readonly BalancedPort[], peers: readonly ClaimingNode[]): void {
    this.#ports = ports;
    this.#peers = peers;
    this.#isStale = true;
    this.addresses = new Set(ports.map(({ address }) => address));
    for (const address of this.claimed) if (!this.addresses.has(address)) this.claimed.delete(address);
    const dead = this.tables.peerIds("dead");
    this.heartbeats.setPeers(new Set(peers.map(({ address }) => address)), (peer) => dead.has(idOf(peer)));
  }

  /** Claims the addresses of new connections, and writes what has changed or is damaged. Returns whether it wrote. @throws Error */
  update(): boolean {
    this.#claim(this.tables.addresses("unclaimed"));
    if (this.tables.isDamaged()) {
      this.#isStale = true;
      this.heartbeats.cancelRound();
    }
    if (!this.#isStale) return false;
    try {
      this.#write();
    } finally {
      this.#restrictTunnel();
    }
    this.#isStale = false;
    return true;
  }

  /** Tests some peers. Returns the peers that have just died. */
  beat(): readonly IpAddress[] {
    const answered = this.tables.peerIds("beating", this.#clock.monotonicMs() - this.#beatMs + clockSlackMs);
    const { skipped } = this.heartbeats;
    const { died, back, next } = this.heartbeats.round((peer) => answered.has(idOf(peer)));
    // Clears the kernel's record of lost probes, which would make it skip a peer that has returned. The first round does
    // that too, because a peer may have returned while no agent ran.
    if (back.length > 0 || this.#beatMs === 0) this.tables.flush("unanswered", "missed");
    const isKeeping = this.tables.elements("keeping").length > 0;
    const hasVerdict = died.length + back.length > 0 || skipped.size !== this.heartbeats.skipped.size;
    if (hasVerdict || isKeeping !== this.#isKeeping) this.#isStale = true;
    if (!this.#isStale) this.#restrictTunnel();
    this.#beatMs = this.#clock.monotonicMs();
    this.#isKeeping = isKeeping;
    for (const number of next.flatMap((peer) => this.#tunnel?.numbers.get(peer) ?? [])) {
      const to = socketAddress(hopOf(4, number, "probe"));
      to.set([0, reportPort], 2);
      this.#socket.send(this.#heartbeat, to);
    }
    // This node's end of the tunnel may be broken, so the next write sets it up again.
    if (died.length > 0) this.#tunnel = undefined;
    return died;
  }

  /** Claims the addresses that had connections before the rules knew them. Call it after {@link update}. */
  async survey(signal: AbortSignal): Promise<void> {
    const unknown = this.#ports.filter(({ address }) => !this.#surveyed.has(address) && !this.claimed.has(address));
    this.#claim(await addressesInUse(this.#settings, unknown, this.#clock, signal));
    this.#surveyed = this.addresses;
  }

  /**
   * Ends the claims without connections. A claim that no living peer shares costs nothing and stays, so rare clients
   * cause no writes of the Lease. The next update then checks the devices again.
   */
  async review(signal: AbortSignal): Promise<void> {
    const { asked, crowded } = this.claimants;
    const { dead } = this.heartbeats;
    const isShared = (address: IpAddress): boolean => asked.get(address)?.some((peer) => !dead.has(peer)) === true;
    const quiet = (): Set<IpAddress> => {
      const used = this.tables.addresses("used");
      const justUsed = this.tables.addresses("used", crowdedLingerMs);
      this.#claim(justUsed);
      return new Set(
        [...this.claimed].filter((each) =>
          crowded.has(each) ? !justUsed.has(each) : isShared(each) && !used.has(each),
        ),
      );
    };
    const nowMs = this.#clock.monotonicMs();
    for (const [address, atMs] of this.#inUseMs)
      if (nowMs - atMs > lingerMs || crowded.has(address)) this.#inUseMs.delete(address);
    const candidates = new Set([...quiet()].filter((address) => !this.#inUseMs.has(address)));
    const inUse = await addressesInUse(
      this.#settings,
      this.#ports.filter(({ address }) => candidates.has(address)),
      this.#clock,
      signal,
    );
    for (const address of inUse) this.#inUseMs.set(address, nowMs);
    // A connection may have begun during the listing.
    for (const address of candidates.intersection(quiet())) if (!inUse.has(address)) this.claimed.delete(address);
    this.#tunnel = undefined;
    this.#isStale = true;
  }

  /** Removes everything that baton has added to the kernel. */
  remove(): void {
    this.tables.keepOnly([]);
    this.#restrictTunnel();
    this.set([], []);
    this.#surveyed = new Set();
    this.claimants = { asked: new Map(), crowded: new Map() };
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #claim(addresses: Iterable<IpAddress>): void {
    for (const address of addresses) {
      if (this.claimed.has(address) || !this.addresses.has(address)) continue;
      this.claimed.add(address);
      this.#isStale = true;
    }
  }

  /** The tunnel takes packets from the peers while it has rules. Without rules it is deleted. */
  #restrictTunnel(): void {
    if (this.tables.families.length === 0) {
      deleteDevice(this.#routes, tunnelDevice);
      this.#tunnel = undefined;
    }
    const { local, tunnelPort: port } = this.#settings;
    this.tables.filterTunnel(this.#routes, { kind: "vxlan", local, port, peers: this.#peerAddresses() });
  }

  #peerAddresses(): IpAddress[] {
    return this.#peers.map(({ address }) => address).sort();
  }

  #write(): void {
    const { local, tunnelPort } = this.#settings;
    const ports = this.#ports;
    const { claimed } = this;
    const { dead, skipped } = this.heartbeats;
    const all = listDevices(this.#routes);
    const outside = outsideDevices(this.#routes, all, this.#settings, ports);
    const uplink = all.find((device) => device.name !== "lo" && isOnLink(device, [local])) ?? outside[0];
    if (uplink === undefined) throw new Error(`no interface has the node's address ${local} or a default route`);
    // Only in IPv4 does the kernel send the tunnel's packets in fragments.
    const mtu =
      familyOf(local) === 4
        ? Math.min(mtuMax, Math.max(uplink.mtu, ...outside.map((device) => device.mtu)))
        : uplink.mtu - overheadBytes.vxlan[6];
    // Heartbeats are IPv4 packets, whatever carries the tunnel.
    const families = addressFamilies.filter(
      (family) => family === 4 || [local, ...this.addresses].some((each) => familyOf(each) === family),
    );
    // A kernel that refuses the rules gets no tunnel, not even for a moment.
    if (this.tables.families.length === 0)
      this.tables.tryRules(families, {
        local,
        tunnelPort,
        deviceIndex: uplink.index,
        uplinks: [],
        roomBytes: mtu,
        isKeeping: true,
      });
    const uplinks = outside.map(({ name, index }) => ({ name, index }));
    const tunnel = { local, port: tunnelPort, mtu, families, uplinks, peers: this.#peerAddresses() };
    const wanted = JSON.stringify(tunnel);
    if (this.#tunnel?.wanted !== wanted) this.#tunnel = { ...keepTunnel(this.#routes, tunnel), wanted };
    // Heartbeats have the full size, so a peer counts as dead if the network loses large packets.
    this.#heartbeat = new Uint8Array(mtu - udpHeadersBytes);
    const { deviceIndex, numbers } = this.#tunnel;
    const peers = this.#peers.flatMap(({ address, addresses }) => {
      const number = numbers.get(address);
      return number === undefined
        ? []
        : { address, number, routed: addresses.filter((each) => !isOnLink(uplink, [each])) };
    });
    this.claimants = chooseClaimants(this.addresses, this.#peers, claimed, dead);
    const roomBytes = outside.some((device) => device.mtu > mtu) ? mtu : undefined;
    const rules = { local, tunnelPort, deviceIndex, roomBytes, isKeeping: this.#isKeeping };
    this.tables.write(families, {
      ...rules,
      ports,
      uplinks: this.#tunnel.uplinks,
      peers,
      claimants: this.claimants.asked,
      dead,
      skipped,
      claimed,
    });
  }
}
