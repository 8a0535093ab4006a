/** The LANs on which this host has claims: sends its questions, and gathers what has arrived for each round. */
import type { LinkHealth, Question, Sighting } from "../../core/failover/claim.ts";
import type { Segment } from "../../core/failover/claims.ts";
import { type LinkFacts, LinkWatch } from "../../core/failover/link-watch.ts";
import { type LanBudgets, type ProbeKind, probeReserves } from "../../core/failover/packet-budget.ts";
import { ProbePlan } from "../../core/failover/probe-plan.ts";
import { type AddressFamily, familyOf, type IpAddress, networkOf } from "../../core/flow/address.ts";
import type { LanAddress } from "../../core/node/claim.ts";
import { segmentDevice } from "../../host/dataplane/agent/client-devices.ts";
import { questionFrame } from "../../host/dataplane/packets/neighbour-question.ts";
import { hasCarrier, type NetworkDevice } from "../../host/kernel/devices/device.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import { defaultHops } from "../../host/kernel/routing/default-route.ts";
import { openRouteSocket } from "../../host/kernel/routing/rtnetlink.ts";
import { FrameSocket } from "../../host/kernel/sockets/frame-socket.ts";
import { NeighbourSocket } from "../../host/kernel/sockets/neighbour-socket.ts";

interface Listening extends Segment {
  readonly sockets: Map<AddressFamily, NeighbourSocket>;
  readonly watch: LinkWatch;
  device: NetworkDevice;
  link: LinkHealth;
  seen: ReadonlyMap<IpAddress, readonly Sighting[]>;
  /** What was read ahead of the next round. */
  readonly early: Map<IpAddress, Sighting[]>;
  router?: LanAddress | undefined;
}

interface Role extends Pick<LinkFacts, "isAtRest"> {
  readonly isStandby: boolean;
  /** An echo request has had no reply. */
  readonly missesReply: boolean;
}

export class Segments implements Disposable {
  readonly #devices: () => readonly NetworkDevice[];
  readonly #budgets: LanBudgets;
  readonly #claimant: number;
  readonly #routes = openRouteSocket();
  readonly #frames = new FrameSocket();
  /** By the index of the device. */
  readonly #listening = new Map<number, Listening>();
  /** They outlast a time without claims, such as between a failover and the former holder's next order. */
  readonly #watches = new Map<number, LinkWatch>();
  readonly #ofAddress = new Map<IpAddress, Listening>();
  #ownLinkAddresses: ReadonlySet<string> = new Set();

  constructor(devices: () => readonly NetworkDevice[], budgets: LanBudgets, claimant: number) {
    this.#budgets = budgets;
    this.#claimant = claimant;
    this.#devices = devices;
  }

  /** Begins a round. Only a standby, or a host that has lost packets, asks its router whether its link works. */
  read(places: readonly LanAddress[], role: Role): void {
    const devices = places.length === 0 ? [] : this.#devices();
    this.#ofAddress.clear();
    for (const { address, hostAddress } of places) {
      const device = segmentDevice(devices, address, hostAddress);
      if (device === undefined) continue;
      const listening = this.#listening.get(device.index) ?? this.#open(device);
      this.#listening.set(device.index, Object.assign(listening, { device, linkAddress: device.linkAddress }));
      this.#ofAddress.set(address, listening);
    }
    for (const index of places.length === 0 ? [] : this.#watches.keys())
      if (!devices.some((device) => device.index === index)) this.#watches.delete(index);
    const used = new Set(this.#ofAddress.values());
    this.#ownLinkAddresses = new Set(devices.map(({ linkAddress }) => linkAddress));
    for (const [index, listening] of this.#listening) {
      if (used.has(listening)) this.#receive(listening, role);
      else {
        for (const socket of listening.sockets.values()) socket[Symbol.dispose]();
        this.#listening.delete(index);
      }
    }
  }

  of(address: IpAddress): Segment | undefined {
    return this.#ofAddress.get(address);
  }

  get plans(): readonly ProbePlan[] {
    return Array.from(this.#listening.values(), ({ plan }) => plan);
  }

  /** The most that a standby needs on any LAN to which this host has a carrier. */
  get patience(): number {
    const plugged = [...this.#listening.values()].filter(({ link }) => link !== "down");
    return Math.max(0, ...plugged.map(({ watch }) => watch.patience.standby));
  }

  deviceOf(address: IpAddress): string | undefined {
    return this.#ofAddress.get(address)?.device.name;
  }

  /** Whether another machine has spoken for the address since the last round. The next round still gets that. */
  hasNews(address: IpAddress): boolean {
    const listening = this.#ofAddress.get(address);
    if (listening === undefined) return false;
    this.#readAhead(listening);
    return listening.early.get(address)?.some(({ holds }) => holds) === true;
  }

  /** False if the budget is used up. */
  ask(question: Question, kind: ProbeKind): boolean {
    const listening = this.#ofAddress.get(question.address);
    return listening === undefined || this.#probe(question, listening, kind);
  }

  [Symbol.dispose](): void {
    this.read([], { isStandby: false, isAtRest: true, missesReply: false });
    this.#routes[Symbol.dispose]();
    this.#frames[Symbol.dispose]();
  }

  #open(device: NetworkDevice): Listening {
    const { probes, announcements } = this.#budgets;
    const watch = this.#watches.get(device.index) ?? new LinkWatch();
    this.#watches.set(device.index, watch);
    const listening: Listening = {
      sockets: new Map(),
      watch,
      plan: new ProbePlan({
        probesPerSecond: probes.perSecond,
        ask: (question, kind) => this.#probe(question, listening, kind),
        announce: (question) => announcements.spend(device.index, {}, () => this.#send(question, listening)),
      }),
      device,
      link: "down",
      linkAddress: device.linkAddress,
      seen: new Map(),
      early: new Map(),
    };
    return listening;
  }

  #readAhead({ sockets, early }: Listening): void {
    for (const sighting of [...sockets.values()].flatMap((socket) => socket.receive())) {
      if (this.#ownLinkAddresses.has(sighting.from)) continue;
      const known = early.get(sighting.address) ?? [];
      known.push(sighting);
      early.set(sighting.address, known);
    }
  }

  #receive(listening: Listening, { isStandby, isAtRest, missesReply }: Role): void {
    const { early, watch, plan, device, router } = listening;
    this.#readAhead(listening);
    const all = [...early.values()].flat();
    listening.seen = new Map(early);
    early.clear();
    const holders = new Set(all.filter(({ address }) => this.#ofAddress.has(address)).map(({ from }) => from));
    const isRouter = ({ address, from }: Sighting): boolean => address === router?.address && !holders.has(from);
    const heard = all.some(isRouter) ? "router" : all.length > 0 || router === undefined ? "others" : "nobody";
    const missing = plan.missing === "nothing" && missesReply ? "answer" : plan.missing;
    listening.link = watch.round({ hasCarrier: hasCarrier(this.#routes, device.index), heard, isAtRest, missing });
    watch.askRouter(() => {
      if (heard !== "nobody") listening.router = isStandby || watch.hasLosses ? routerAt(device) : undefined;
      if (listening.router === undefined) return "no-router";
      return this.#probe(listening.router, listening, "failover") ? "sent" : "later";
    });
  }

  #probe(question: Question, listening: Listening, kind: ProbeKind): boolean {
    const reserve = probeReserves[kind];
    return this.#budgets.probes.spend(listening.device.index, { reserve }, () => this.#send(question, listening));
  }

  #send({ claim, ...plain }: Question, { device, sockets }: Listening): void {
    if (device.linkAddress === "") return;
    const hostAddress = neighbourOf(plain.address, device) ?? plain.hostAddress;
    const question = { ...plain, hostAddress, ...(claim && { claim: { ...claim, claimant: this.#claimant } }) };
    const family = familyOf(question.address);
    try {
      if (!sockets.has(family)) sockets.set(family, new NeighbourSocket(device.index, family));
      this.#frames.send(questionFrame(question, device.linkAddress), device.index);
    } catch (error) {
      // The next round finds that the device is gone.
      if (!(error instanceof KernelError && error.errno === "ENODEV")) throw error;
    }
  }
}

/** Another address of the device, in whose network the address is. */
export function neighbourOf(address: IpAddress, { addresses }: NetworkDevice): IpAddress | undefined {
  return addresses.find(
    ({ address: own, prefixLength }) =>
      prefixLength < (familyOf(own) === 4 ? 32 : 128) &&
      own !== address &&
      familyOf(own) === familyOf(address) &&
      networkOf(own, prefixLength) === networkOf(address, prefixLength),
  )?.address;
}

function routerAt(device: NetworkDevice): LanAddress | undefined {
  return defaultHops().flatMap((address) => {
    const hostAddress = neighbourOf(address, device);
    return hostAddress === undefined ? [] : { address, hostAddress };
  })[0];
}
