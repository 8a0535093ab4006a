/**
 * All claims of one host. They stand between the state that a leader has ordered and the state that the kernel gets: they
 * withhold an address that another machine may have, and add one that this host has taken over.
 */
import type { IpAddress } from "../flow/address.ts";
import type { ClaimOrder, ClaimReport, LanAddress } from "../node/claim.ts";
import { type AgentAddress, type AgentState, hasSwitched, noWatch, type WatchOrder } from "../node/state.ts";
import { byHandGeneration, Claim, type Rank, type RoundFacts, type Sighting } from "./claim.ts";
import { claimantOf } from "./departed.ts";
import type { LanFacts } from "./former-holders.ts";
import type { LinkWatch } from "./link-watch.ts";
import type { ProbePlan } from "./probe-plan.ts";

/** What must survive a restart of the agent, besides the watch order. */
export interface SavedClaim extends LanAddress {
  readonly wasAnswered: boolean;
  readonly taken?: Rank;
}

/** An address that this host holds, and that a standby could take. */
export interface HeldClaim {
  readonly address: IpAddress;
  readonly rank: Rank;
}

/** `kernel`: the saved state after a restart of the agent. `disk`: after a reboot. */
export type StateOrigin = "leader" | "kernel" | "disk";

/** The LAN at one device. */
export interface Segment extends Pick<RoundFacts, "link" | "linkAddress"> {
  /** What has arrived since the last round. */
  readonly seen: ReadonlyMap<IpAddress, readonly Sighting[]>;
  readonly plan: ProbePlan;
  readonly watch: Pick<LinkWatch, "patience" | "silences" | "loss">;
}

export interface ClaimsFacts {
  /** The same object for all addresses of a device. Undefined if the host has no device for the address. */
  readonly segmentOf: (address: IpAddress) => Segment | undefined;
  readonly passesChecks: (address: IpAddress) => boolean;
  readonly ticks: number;
}

const troublesMax = 10;
const noPatience = { standby: 0, formerHolder: 0 } as const;
const lossTexts = {
  own: (address: IpAddress): string =>
    `its link to the LAN of ${address} loses packets, or its router there does not answer, so it takes addresses over late or never: check its cable and its switch port`,
  path: (address: IpAddress): string =>
    `the path between it and a holder on the LAN of ${address} loses packets: check the cables and switch ports of both`,
} as const;

export class Claims {
  /** A revoked host keeps what a leader has given it, so no connection breaks. It takes no address. */
  isRevoked = false;
  readonly #onDevices: () => ReadonlySet<IpAddress>;
  readonly #claims = new Map<IpAddress, Claim>();
  #order: WatchOrder = noWatch;
  #orders: ReadonlyMap<IpAddress, ClaimOrder> = new Map();
  #departedClaimants: ReadonlySet<number> = new Set();
  /** The entries of the last state, unless that came from the disk. */
  #entries: ReadonlyMap<IpAddress, AgentAddress> = new Map();
  /** Routed addresses with standbys that only the disk assigns to this host, with their generations. */
  readonly #unconfirmed = new Map<IpAddress, bigint>();
  #lossTroubles: string[] = [];

  /** @param onDevices lists the addresses that the host has now */
  constructor(onDevices: () => ReadonlySet<IpAddress>, order = noWatch, saved: readonly SavedClaim[] = []) {
    this.#onDevices = onDevices;
    const isOnDevice = this.#lookUp();
    for (const { wasAnswered, taken, ...place } of saved) {
      const claim = Object.assign(this.#claimAt(place), { wasAnswered, taken });
      if (taken !== undefined && isOnDevice(place.address)) claim.hold();
    }
    this.watch(order);
  }

  get saved(): readonly SavedClaim[] {
    return [...this.#claims.values()].flatMap(({ place, wasAnswered, taken, order }) =>
      taken || (order && wasAnswered) ? { ...place, wasAnswered, ...(taken && { taken }) } : [],
    );
  }

  get places(): readonly LanAddress[] {
    return Array.from(this.#claims.values(), ({ place }) => place);
  }

  get held(): readonly HeldClaim[] {
    return [...this.#claims].flatMap(([address, { holds, order, rank }]) => (holds && order ? { address, rank } : []));
  }

  get departedClaimants(): ReadonlySet<number> {
    return this.#departedClaimants;
  }

  get claimed(): LanFacts["claimed"] {
    return Array.from(this.#claims, ([address, { taken, isFree, isContested }]) => ({
      address,
      isFree,
      isContested,
      isTaken: taken !== undefined,
    }));
  }

  /** Whether rounds are needed four times a second. */
  get isBusy(): boolean {
    return [...this.#claims.values()].some(({ holds, taken }) => !holds || taken !== undefined);
  }

  /** Changes whenever {@link applyTo} would give another result for the same state. */
  get effect(): string {
    const ofClaims = this.#deviating().map((one) => [one.place.address, one.holds, one.isQuiet, one.isMuted]);
    return [...ofClaims, ...this.#unconfirmed.keys()].join();
  }

  /** Call it before a state is applied. */
  note({ addresses }: AgentState, origin: StateOrigin): void {
    const announced = new Set<IpAddress>();
    const isOnDevice = this.#lookUp();
    this.#unconfirmed.clear();
    for (const entry of addresses) {
      const { address, generation, onHost } = entry;
      const isDoubtful = origin !== "leader" && (this.isRevoked || this.#orders.has(address));
      if (onHost?.announce === "routed" && isDoubtful && !isOnDevice(address))
        this.#unconfirmed.set(address, generation);
      if (onHost?.announce !== "lan") continue;
      announced.add(address);
      this.#assign(this.#claimAt({ address, hostAddress: onHost.hostAddress }), entry, origin, isOnDevice);
    }
    for (const [address, claim] of this.#claims) {
      if (claim.ordered === undefined || announced.has(address)) continue;
      claim.ordered = undefined;
      // No leader adopts what the recorded holder has taken by hand, so that rank ends with the order.
      if (origin === "leader" && claim.taken?.generation === byHandGeneration) claim.taken = undefined;
      if (claim.taken === undefined) claim.release();
    }
    const onHost = origin === "disk" ? [] : addresses.filter((entry) => entry.onHost !== undefined);
    this.#entries = new Map(onHost.map((entry) => [entry.address, entry]));
  }

  watch(order: WatchOrder): void {
    const { claims = [], inquiries = [], dismissed = [] } = order;
    this.#order = order;
    this.#departedClaimants = new Set(order.departed?.map(claimantOf));
    this.#orders = new Map(claims.map((one) => [one.address, one]));
    for (const place of [...claims.filter(({ turn }) => turn !== undefined), ...inquiries])
      if (!this.#claims.get(place.address)?.wants) this.#claimAt(place);
    for (const [address, claim] of this.#claims) {
      const next = this.#orders.get(address);
      if (next?.veto !== undefined && next.veto !== claim.order?.veto) claim.veto();
      if (next?.generation !== claim.order?.generation) claim.forgetHost();
      claim.order = next;
      // A holder gets a turn only if the network brings its standbys answers.
      claim.wasAnswered ||= next?.turn !== undefined && next.generation === claim.ordered;
      if (dismissed.includes(address)) endTakeover(claim);
    }
    // A leader does not send a state again that the agent has, so its watch order confirms that state.
    for (const [address, generation] of this.#unconfirmed)
      if ((this.#orders.get(address)?.generation ?? generation) === generation) this.#unconfirmed.delete(address);
  }

  /** Announces a routed address that waits for a leader. False if this is no such address. */
  confirm(address: IpAddress): boolean {
    return this.#unconfirmed.delete(address);
  }

  takeByHand(place: LanAddress, isForced: boolean): void {
    const claim = this.#claimAt(place);
    if (!claim.holds) claim.takeByHand(isForced);
  }

  /** Ends a takeover that has not happened yet. */
  cancel(address: IpAddress): void {
    const claim = this.#claims.get(address);
    if (claim?.holds === false) claim.taken = undefined;
  }

  claimTo(address: IpAddress): Pick<Claim, "place" | "report" | "order" | "host"> | undefined {
    return this.#claims.get(address);
  }

  /** Sends the questions. Returns the addresses to announce after the kernel has the result of {@link applyTo}. */
  round({ segmentOf, passesChecks, ticks }: ClaimsFacts): IpAddress[] {
    const announced: IpAddress[] = [];
    const inquired = new Set(this.#order.inquiries?.map(({ address }) => address));
    for (const [address, claim] of this.#claims)
      if (!claim.wants && claim.order?.turn === undefined && !inquired.has(address)) this.#claims.delete(address);
    const common = { ticks, isRevoked: this.isRevoked, departedClaimants: this.#departedClaimants };
    this.#lossTroubles = [];
    for (const [segment, claims] of Map.groupBy(this.#claims.values(), ({ place }) => segmentOf(place.address))) {
      const { link = "down", linkAddress = "" } = segment ?? {};
      const { patience = noPatience, loss } = segment?.watch ?? {};
      if (loss && claims[0]) this.#lossTroubles.push(lossTexts[loss](claims[0].place.address));
      let hasConflict = false;
      segment?.plan.hear(claims, segment.seen);
      for (const claim of claims) {
        const { address } = claim.place;
        if (this.isRevoked) endTakeover(claim);
        const isHealthy = passesChecks(claim.order?.checked ?? address);
        const sightings = segment?.seen.get(address) ?? [];
        const result = claim.round({ link, patience, linkAddress, sightings, ...common, isHealthy });
        segment?.watch.silences.note(result.endedSilence);
        if (result.announces) announced.push(address);
        // The source of a remap may hear the target before it learns of the flip.
        hasConflict ||= result.hasConflict && this.#entries.get(address)?.egress.kind !== "armed";
      }
      segment?.plan.ask(claims, ticks, hasConflict);
    }
    return announced;
  }

  /** The state for the kernel. */
  applyTo(state: AgentState): AgentState {
    const deviating = this.#deviating();
    if (deviating.length + this.#unconfirmed.size === 0) return state;
    const entries = new Map(state.addresses.map((entry) => [entry.address, entry]));
    for (const claim of deviating) {
      const { address } = claim.place;
      const entry = claim.taken === undefined ? entries.get(address) : takenEntry(claim, entries.get(address));
      if (entry !== undefined) entries.set(address, claim.holds ? entry : withheld(entry, claim.isMuted));
    }
    const addresses = [...entries.values()].map((one) => (this.#unconfirmed.has(one.address) ? withheld(one) : one));
    const { discards = [], ...rest } = state;
    const left = discards.filter((own) => !entries.has(own));
    return { ...rest, addresses, ...(left.length > 0 && { discards: left }) };
  }

  /** Leaves out the addresses that this host holds alone, as it was told. */
  reports(): readonly ClaimReport[] {
    const ofLan = [...this.#claims.values()].map(({ report }) => report);
    return [
      ...ofLan.filter(({ holds, rival, takenFrom }) => !holds || rival !== undefined || takenFrom !== undefined),
      ...[...this.#unconfirmed.keys()].map((address) => ({ address, holds: false, unanswered: 0 })),
    ];
  }

  troubles(): readonly string[] {
    if (this.isRevoked) return ["it takes no address, because it is revoked"];
    const ofLan = [...this.#claims.values()].flatMap(({ wants, report: { address, holds, rival, cutOff } }) => {
      const remedy = "remove the address from that host, or run baton addresses take there";
      if (!wants) return [];
      if (holds) return rival ? `${address} has two holders, because ${rival} answers for it too: ${remedy}` : [];
      if (rival !== undefined) return `it does not announce ${address}, because ${rival} answers for it: ${remedy}`;
      return cutOff ? `it does not announce ${address}, because its link is down: check the cable` : [];
    });
    const waits = (address: IpAddress): string =>
      `it announces ${address} only when a leader confirms that no standby has it: start a coordinator, or run baton addresses take ${address}`;
    return [...this.#lossTroubles, ...ofLan, ...[...this.#unconfirmed.keys()].map(waits)].slice(0, troublesMax);
  }

  #assign(claim: Claim, entry: AgentAddress, origin: StateOrigin, isOnDevice: (address: IpAddress) => boolean): void {
    const { address, generation, egress } = entry;
    const before = this.#entries.get(address);
    // The target of a remap is armed before it announces.
    const isRemap = before !== undefined && (before.onHost?.announce === undefined || generation > before.generation);
    if (isRemap || (claim.ordered === undefined && (claim.isFree || isOnDevice(address)))) claim.hold();
    claim.ordered = generation;
    if (origin === "leader" && !hasSwitched(egress)) claim.taken = undefined;
  }

  /** Lists the host's addresses at most once, and only if needed. */
  #lookUp(): (address: IpAddress) => boolean {
    let present: ReadonlySet<IpAddress> | undefined;
    return (address) => {
      present ??= this.#onDevices();
      return present.has(address);
    };
  }

  #deviating(): readonly Claim[] {
    return [...this.#claims.values()].filter(({ wants, holds, taken }) => wants && (!holds || taken !== undefined));
  }

  #claimAt({ address, hostAddress }: LanAddress): Claim {
    const place = { address, hostAddress };
    const claim = this.#claims.get(address) ?? new Claim(place);
    if (!this.#claims.has(address)) claim.order = this.#orders.get(address);
    this.#claims.set(address, Object.assign(claim, { place }));
    return claim;
  }
}

/** For a takeover that no leader will adopt. */
function endTakeover(claim: Claim): void {
  if (claim.ordered !== undefined) return;
  claim.taken = undefined;
  claim.release();
}

/** The host keeps its connections, and serves the packets that still reach it. */
function withheld(entry: AgentAddress, isMuted = false): AgentAddress {
  if (entry.onHost === undefined) return entry;
  return { ...entry, onHost: { hostAddress: entry.onHost.hostAddress }, quiet: true, ...(isMuted && { muted: true }) };
}

/** A standby may still drain towards the holder that it replaces. Its drain and its cuts end. */
function takenEntry({ place, taken, order, holds, isQuiet }: Claim, entry: AgentAddress | undefined): AgentAddress {
  if (!holds && entry !== undefined) return entry;
  const { address, hostAddress } = place;
  const before = taken?.generation === byHandGeneration ? order?.generation : taken?.generation;
  const packetSize = entry?.packetSize ?? order?.packetSize;
  return {
    address,
    private: address,
    generation: entry?.generation ?? (before ?? 0n) + 1n,
    egress: { kind: "normal" },
    holdOpens: false,
    follows: entry?.follows ?? [],
    watchDrain: false,
    cut: false,
    onHost: { hostAddress, announce: "lan" },
    ...(entry?.layout && { layout: entry.layout }),
    ...(packetSize !== undefined && { packetSize }),
    ...(isQuiet && { quiet: true }),
  };
}
