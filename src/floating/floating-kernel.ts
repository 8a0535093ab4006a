/** Keeps the kernel's rules, routes, tunnels and sysctls in step with the floating addresses and this host's roles. */
import { addressFamilies, familyOf, type IpAddress } from "../core/flow/address.ts";
import { canTakeFastPath } from "../host/dataplane/floating/fast-path.ts";
import { type FloatingLayout, type Peer, partOf } from "../host/dataplane/floating/layout.ts";
import { restingSet } from "../host/dataplane/floating/sets.ts";
import { defaultMarks, markLayout } from "../host/dataplane/nft/mark.ts";
import { findDevice, listDevices, type NetworkDevice } from "../host/kernel/devices/device.ts";
import { readForeignTracking } from "../host/kernel/nftables/tracking-rules.ts";
import type { SavedSysctls } from "../host/kernel/sysctl.ts";
import { readBootFile } from "../runtime/boot-file.ts";
import type { Clock } from "../runtime/clock.ts";
import type { Logger } from "../runtime/log.ts";
import { ArpSenders } from "./arp-senders.ts";
import { type BusyPeer, busyPeers } from "./busy-peers.ts";
import type { FloatingConfig } from "./config.ts";
import { hasTransparentProxy, sharedDevicesOf } from "./gateway-traits.ts";
import { readIpvsLayout } from "./ipvs/listing.ts";
import type { FloatingKernelReader } from "./kernel-reader.ts";
import type { PeerNumbers } from "./peer-numbers.ts";
import { preparePeers } from "./peers.ts";
import { removeFloating, sysctlFile } from "./removal.ts";
import { facesClients, ReplyPaths } from "./reply-paths.ts";
import type { Roles } from "./roles.ts";
import { applyRouting } from "./routing.ts";
import { devicesToRelax, floatingSysctls, relaxingSysctls } from "./sysctls.ts";
import { FloatingTables } from "./tables.ts";
import { openTunnels } from "./tunnels.ts";

export interface KernelSettings
  extends Pick<FloatingConfig, "stateDirectory" | "udpIdleMs" | "peerTimeoutMs" | "markMask"> {
  /** As in the layout. */
  readonly countsBytes?: boolean;
  /** The caller removes the boot gate, because the host forwards other connections, too. */
  readonly leavesGate?: boolean;
}

interface Parts {
  readonly kernelReader: FloatingKernelReader;
  readonly roles: Roles;
  readonly sysctls: SavedSysctls;
  readonly log: Logger;
  readonly clock: Clock;
}

export interface WantedKernel extends Pick<FloatingLayout, "addresses" | "hasOwnerSets" | "watchedPorts"> {
  readonly numbers: PeerNumbers;
  readonly resting: readonly IpAddress[];
  /** A drain is planned, so its rules must be in place before the move. */
  readonly isPlanned: boolean;
  /** Addresses whose direct replies don't seem to arrive. */
  readonly suspectedReplies: ReadonlySet<IpAddress>;
}

/**
 * How long the rules of a drain stay after the last peer was busy. One reading of the sets is not enough, because a firewall may
 * just have loaded a saved copy of them. The time is longer than that between two complete checks.
 */
const lingerMs = 3_000;

export class FloatingKernel implements Disposable {
  readonly tables: FloatingTables;
  readonly #config: KernelSettings;
  readonly #parts: Parts;
  readonly #replyPaths: ReplyPaths;
  readonly #arpSenders: ArpSenders;
  /** What the rules in the kernel were rendered from. */
  layout: FloatingLayout | undefined;
  /** The peers that were busy at the last call of {@link set}. */
  busy: readonly BusyPeer[] = [];
  tunnelFaults: readonly string[] = [];
  #followsUntilMs = 0;

  constructor(config: KernelSettings, parts: Parts) {
    this.#config = config;
    this.#parts = parts;
    this.#replyPaths = new ReplyPaths(parts.kernelReader);
    this.#arpSenders = new ArpSenders(parts.kernelReader.netfilter);
    this.tables = new FloatingTables(parts.kernelReader.netfilter, config.leavesGate !== true);
  }

  /** Changes only what differs. Returns whether it has written the rules. @throws KernelError, or Error with nft's message */
  set(wanted: WantedKernel, isDamaged: boolean): boolean {
    if (wanted.addresses.length === 0) return this.#remove();
    const { kernelReader, roles, sysctls, log } = this.#parts;
    const { peers, faults } = preparePeers(
      kernelReader.routes,
      wanted.addresses,
      wanted.numbers,
      this.layout?.peers ?? [],
    );
    this.tunnelFaults = faults;
    // Damaged sets say nothing about the peers.
    if (!isDamaged || this.layout === undefined) this.busy = busyPeers(kernelReader, { ...wanted, peers }, roles);
    if (this.busy.length > 0) this.#followsUntilMs = this.#parts.clock.monotonicMs() + lingerMs;
    const devices = listDevices(kernelReader.routes);
    const plain = this.#layoutOf(wanted, peers, devices);
    const isInUse = ({ address }: Peer): boolean =>
      this.busy.some(({ peer }) => peer.address === address) || plain.served.some((each) => roles.isDraining(each));
    const followed = partOf(plain, "followed");
    const relaxed = devicesToRelax(
      followed.peers,
      sysctls,
      (peer) => isInUse(peer) || !facesClients(kernelReader, peer),
    );
    const hasRested = followed.addresses.length === 0 || (!isDamaged && this.layout?.hasRested === true);
    const layout = { ...plain, relaxed, hasRested };
    // The kernel's checks of source addresses are off only while the rules that replace them exist.
    const relaxing = relaxingSysctls(relaxed);
    const inForce = relaxing.filter(({ path }) => sysctls.foundValue(path) !== undefined);
    const withArp = followed.served.filter((address) => familyOf(address) === 4);
    const held = withArp.filter((address) => kernelReader.holds(address));
    const left = withArp.filter((address) => !held.includes(address));
    sysctls.apply([...floatingSysctls(followed, left), ...inForce]);
    applyRouting(kernelReader.routes, followed, this.#replyPaths.choose(followed, roles, wanted.suspectedReplies));
    const isStale = isDamaged || JSON.stringify(layout) !== JSON.stringify(this.layout);
    if (isStale) {
      // An agent that has just started has heard no peer.
      const heard = this.layout === undefined ? [] : this.busy;
      const { isInDoubt } = this.tables;
      const unguarded = isDamaged ? this.tables.restore(layout, roles.udpFlows, heard) : this.tables.update(layout);
      if (unguarded !== undefined)
        log.warn(
          { message: unguarded },
          "this kernel refused the guard table: if another program removes baton's rules, connections may break",
        );
      if (isDamaged && isInDoubt)
        log.info("another program changed nftables while baton wrote its rules, so baton has written them again");
      else if (isDamaged && this.layout !== undefined) {
        const loss = this.layout.isFollowing ? ", but UDP flows of a drain may have moved to the holder" : "";
        log.warn(`another program changed baton's rules: they are restored${loss}`);
      }
      this.layout = layout;
    }
    if (inForce.length < relaxing.length) sysctls.add(relaxing);
    this.#arpSenders.set(
      held,
      wanted.addresses.map(({ address }) => address),
      devices,
    );
    openTunnels(kernelReader, layout);
    this.#setFastPath(followed);
    return isStale;
  }

  /** Whether other peers are busy than at the last call of {@link set}. */
  hasOtherBusyPeers(): boolean {
    const { kernelReader, roles } = this.#parts;
    return (
      this.layout !== undefined &&
      JSON.stringify(busyPeers(kernelReader, this.layout, roles)) !== JSON.stringify(this.busy)
    );
  }

  [Symbol.dispose](): void {
    this.tables[Symbol.dispose]();
  }

  #layoutOf(
    { addresses, hasOwnerSets, resting, isPlanned, watchedPorts = [] }: WantedKernel,
    peers: readonly Peer[],
    devices: readonly NetworkDevice[],
  ): FloatingLayout {
    const { kernelReader, roles } = this.#parts;
    const { udpIdleMs, peerTimeoutMs, markMask } = this.#config;
    const floating = addresses.map(({ address }) => address);
    // A device stays shared when its floating address has left.
    const earlier =
      this.layout?.sharedDevices ?? addressFamilies.flatMap((family) => kernelReader.sharedDevices(family));
    const shared = [...earlier, ...sharedDevicesOf(devices, floating)];
    return {
      addresses,
      resting,
      peers,
      marks: markLayout(markMask) ?? defaultMarks,
      udpIdleMs,
      peerTimeoutMs,
      // A firewall that reloads its rules tracks nothing for a moment.
      isTracking: this.layout?.isTracking === true || readForeignTracking(kernelReader.netfilter).needs,
      isTransparent: hasTransparentProxy(kernelReader.routes),
      ipvs: readIpvsLayout(floating),
      hasOwnerSets,
      watchedPorts,
      countsBytes: this.#config.countsBytes === true,
      served: floating.filter((address) => roles.of(address) !== "idle"),
      isFollowing:
        isPlanned ||
        this.busy.length > 0 ||
        this.#parts.clock.monotonicMs() < this.#followsUntilMs ||
        floating.some((address) => !resting.includes(address) && !roles.hasSettled(address)),
      sharedDevices: devices.map(({ name }) => name).filter((name) => shared.includes(name)),
    };
  }

  #setFastPath(layout: FloatingLayout): void {
    const { kernelReader, roles, log } = this.#parts;
    // The table names its devices. A saved ruleset would not load at boot, before a bond, bridge or VLAN exists.
    const existsAtBoot = ({ device }: Peer): boolean =>
      (findDevice(kernelReader.routes, device)?.kind || "veth") === "veth";
    const isAsked = (asked: Peer): boolean =>
      this.busy.some(({ peer, address }) => peer.address === asked.address && roles.of(address) === "holder");
    const refusal = this.tables.setFastPath(
      layout,
      layout.peers.filter(canTakeFastPath).filter(isAsked).filter(existsAtBoot),
    );
    if (refusal !== undefined)
      log.warn({ message: refusal }, "this kernel refused the fast path: packets for peers take more processor time");
  }

  #remove(): boolean {
    const hasRules = addressFamilies.some(
      (family) => this.#parts.kernelReader.keysIn(family, restingSet) !== undefined,
    );
    if (this.layout === undefined && !hasRules && readBootFile(sysctlFile(this.#config)) === undefined) return false;
    // Only the socket that has written the guard can remove it.
    if (this.layout !== undefined) this.tables.restore({ ...this.layout, addresses: [], peers: [] }, []);
    this.#parts.sysctls.restore();
    removeFloating(this.#config, (message) => this.#parts.log.error(message), this.#config);
    this.layout = undefined;
    this.busy = [];
    this.tunnelFaults = [];
    return true;
  }
}
