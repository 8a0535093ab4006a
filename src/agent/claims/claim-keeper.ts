/** Connects this host's claims (src/core/failover/claims.ts) with its LANs, its disk and its operator. */

import { isDeepStrictEqual } from "node:util";
import type { Identity } from "../../cluster/authority/identity.ts";
import { isFailing } from "../../core/api/check.ts";
import { Claims } from "../../core/failover/claims.ts";
import { claimantOf } from "../../core/failover/departed.ts";
import type { LanBudgets } from "../../core/failover/packet-budget.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { ClaimReport, PeerEnd } from "../../core/node/claim.ts";
import { type AgentState, noWatch, type WatchOrder } from "../../core/node/state.ts";
import type { CheckReport } from "../../core/node/status.ts";
import { copiesDevice } from "../../host/dataplane/agent/on-host-routing.ts";
import { listDevices } from "../../host/kernel/devices/device.ts";
import { openRouteSocket } from "../../host/kernel/routing/rtnetlink.ts";
import { systemClock } from "../../runtime/clock.ts";
import { KeptState } from "../../runtime/kept-state.ts";
import type { Logger } from "../../runtime/log.ts";
import { readStateFile, writeStateFile } from "../../runtime/state-file.ts";
import { claimFileCodec, claimFileIn, type SavedClaims } from "./claim-file.ts";
import { outrankedAddresses, writeKernelClaims } from "./kernel-claims.ts";
import { ManualTakeovers, type ManualTakeoversParts } from "./manual-takeovers.ts";
import { Segments } from "./segments.ts";
import { TakeoverTimes } from "./takeover-times.ts";

export interface ClaimKeeperParts extends ManualTakeoversParts {
  readonly checks: () => readonly CheckReport[];
  /** Whether a watched host has just missed an echo request. */
  readonly missesReply: () => boolean;
  readonly instance: string;
  readonly identity: Pick<Identity, "isRevoked" | "serial"> | undefined;
  /** How often the agent has restored rules that another program had removed. */
  readonly restorations: () => number;
  readonly budgets: LanBudgets;
  /** Called if the reports change between two rounds. */
  readonly onChange: () => void;
  readonly log: Logger;
}

/** How long a standby waits for the first answer after a missed heartbeat. A later answer still counts in the next round. */
const firstAnswerMs = 25;

export class ClaimKeeper implements AsyncDisposable {
  readonly #parts: ClaimKeeperParts;
  readonly #segments: Segments;
  readonly #manual: ManualTakeovers;
  readonly #kept: KeptState<SavedClaims>;
  #claims = new Claims(addressesOnDevices);
  #times = new TakeoverTimes(systemClock);
  #order = noWatch;
  #saved: SavedClaims = { order: noWatch, claims: [] };
  #reported: readonly ClaimReport[] = [];
  #logged: ReadonlySet<string> = new Set();
  #revokedSerial: string | undefined;
  #hasRun = false;
  #answerWait: Disposable | undefined;
  /** What the kernel's tables were written for. */
  #inKernel: unknown;

  constructor(parts: ClaimKeeperParts) {
    this.#parts = parts;
    this.#segments = new Segments(parts.devices, parts.budgets, claimantOf(parts.instance));
    this.#manual = new ManualTakeovers(parts);
    this.#kept = new KeptState({
      write: (saved) => writeStateFile(claimFileIn(parts.config.stateDirectory), saved, claimFileCodec),
      onError: (error) => parts.log.error({ error }, "the claims to addresses are not saved to disk"),
    });
  }

  get claims(): Claims {
    return this.#claims;
  }

  get budgets(): LanBudgets {
    return this.#parts.budgets;
  }

  /** The unanswered questions that prove nothing, because this host has lost packets lately. */
  get patience(): number {
    return this.#segments.patience;
  }

  get peers(): readonly PeerEnd[] {
    return this.#order.peers ?? [];
  }

  /** The age of a takeover changes in each round, so the agent always has a current report for a new leader. */
  reports(): readonly ClaimReport[] {
    return this.#times.withAges(this.#claims.reports());
  }

  /** Call it first. Returns the saved watch order. */
  async load(): Promise<WatchOrder> {
    const content = await readStateFile(claimFileIn(this.#parts.config.stateDirectory), claimFileCodec);
    if (content.kind === "damaged") this.#parts.log.error(content.message);
    if (content.kind === "found") this.#saved = content.value;
    this.#order = this.#saved.order;
    this.#claims = new Claims(addressesOnDevices, this.#order, this.#saved.claims);
    this.#times = new TakeoverTimes(systemClock, this.#saved.claims);
    this.#revokedSerial = this.#saved.revokedSerial;
    this.#followRevocation();
    return this.#order;
  }

  watch(order: WatchOrder): void {
    const { hosts, checks, heartbeat, claims, peers, departed } = order;
    const lasting = claims?.map(({ veto: _veto, ...rest }) => rest);
    this.#order = {
      hosts,
      checks,
      heartbeat,
      ...(lasting && { claims: lasting }),
      ...(peers && { peers }),
      ...(departed && { departed }),
    };
    this.#claims.watch(order);
  }

  /** `state`: the one that the kernel has. Returns the addresses to announce, and whether the agent must report. */
  round(state: AgentState, ticks: number): { readonly announced: readonly IpAddress[]; readonly hasNews: boolean } {
    const claims = this.#claims;
    const segments = this.#segments;
    const before = this.#reported;
    this.#tellKernel();
    this.#hasRun = true;
    this.#followRevocation();
    const byHand = this.#takeByHand(state);
    const isStandby = this.#order.claims?.some(({ turn }) => turn !== undefined) === true;
    segments.read(claims.places, { isStandby, isAtRest: !claims.isBusy, missesReply: this.#parts.missesReply() });
    const keyOf = ({ address, check }: Pick<CheckReport, "address" | "check">): string => `${address} ${check}`;
    const healthy = new Set(this.#parts.checks().flatMap((result) => (isFailing(result) ? [] : keyOf(result))));
    const sick = new Set(this.#order.checks.flatMap((request) => (healthy.has(keyOf(request)) ? [] : request.address)));
    const announced = claims.round({
      segmentOf: (address) => segments.of(address),
      passesChecks: (address) => !sick.has(address),
      ticks,
    });
    this.#awaitFirstAnswers();
    this.#save();
    this.#reported = this.reports();
    const hasNews = !isDeepStrictEqual(before, this.#reported);
    if (hasNews) this.#log();
    return { announced: [...announced, ...byHand], hasNews };
  }

  /**
   * Asks the LAN for an address that another host could have taken unnoticed: a standby, or the target if this host is an armed
   * source. The result tells whether an answer has come. Undefined if there is no need to ask, and `later` if the budget is used up.
   */
  askForRival(address: IpAddress, isArmed: boolean): (() => boolean) | "later" | undefined {
    const claim = this.#claims.claimTo(address);
    if (claim === undefined) return undefined;
    if (!isArmed && (claim.order === undefined || claim.report.rival !== undefined)) return undefined;
    if (!this.#segments.ask(claim.place, "announcement")) return "later";
    // A target that has answered earlier keeps the clients too.
    return () => this.#segments.hasNews(address) || (isArmed && claim.host !== undefined);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#answerWait?.[Symbol.dispose]();
    this.#tellKernel();
    this.#segments[Symbol.dispose]();
    await this.#kept[Symbol.asyncDispose]();
  }

  #awaitFirstAnswers(): void {
    this.#answerWait?.[Symbol.dispose]();
    const waiting = this.#segments.plans.filter(({ awaitsAnswers }) => awaitsAnswers);
    if (waiting.length === 0) return;
    this.#answerWait = systemClock.after(firstAnswerMs, () => {
      for (const plan of waiting) plan.confirmSilence((address) => this.#segments.hasNews(address));
      const before = this.#reported;
      this.#reported = this.reports();
      if (!isDeepStrictEqual(before, this.#reported)) this.#parts.onChange();
    });
  }

  /** A host that joins again gets another certificate. */
  #followRevocation(): void {
    const { identity } = this.#parts;
    if (identity?.isRevoked) this.#revokedSerial ??= identity.serial;
    else if (this.#revokedSerial !== undefined && identity !== undefined && identity.serial !== this.#revokedSerial)
      this.#revokedSerial = undefined;
    this.#claims.isRevoked = this.#revokedSerial !== undefined;
  }

  /** Writes the result of the previous round. By now an address that the host has given up has left its device. */
  #tellKernel(): void {
    if (!this.#hasRun) return;
    const held = this.#claims.held.flatMap((claim) => {
      const device = this.#segments.deviceOf(claim.address);
      // A rival's packets change the kernel's sets, so the tables are written again when it comes or goes.
      const hasRival =
        this.#segments
          .of(claim.address)
          ?.seen.get(claim.address)
          ?.some(({ holds }) => holds) === true;
      return device === undefined ? [] : { ...claim, device, hasRival };
    });
    const departed = [...this.#claims.departedClaimants];
    const wanted = { held, departed, restorations: this.#parts.restorations() };
    if (isDeepStrictEqual(wanted, this.#inKernel)) return;
    this.#inKernel = wanted;
    const message = writeKernelClaims(held, departed);
    if (message !== undefined)
      this.#parts.log.warn(
        { message },
        "the kernel refused the table of claims: this host gives way to a standby only while its agent runs",
      );
  }

  /** A full disk must not end the agent. */
  #takeByHand(state: AgentState): readonly IpAddress[] {
    try {
      return this.#manual.advance(this.#claims, state);
    } catch (error) {
      this.#parts.log.error({ error }, "could not answer baton addresses take");
      return [];
    }
  }

  #save(): void {
    const saved = {
      claims: this.#times.update(this.#claims.saved),
      order: (this.#order.claims ?? this.#order.departed) === undefined ? noWatch : this.#order,
      ...(this.#revokedSerial !== undefined && { revokedSerial: this.#revokedSerial }),
    };
    if (isDeepStrictEqual(saved, this.#saved)) return;
    this.#saved = saved;
    this.#kept.keep(saved);
  }

  #log(): void {
    const taken = this.#reported.filter(({ takenFrom }) => takenFrom !== undefined);
    const texts = [...taken.map(({ address }) => `this host has taken ${address} over`), ...this.#claims.troubles()];
    for (const text of texts) if (!this.#logged.has(text)) this.#parts.log.warn(text);
    this.#logged = new Set(texts);
  }
}

/** Without those for which the kernel has given way. */
function addressesOnDevices(): ReadonlySet<IpAddress> {
  using routes = openRouteSocket();
  const devices = listDevices(routes).filter(({ name }) => name !== copiesDevice);
  const outranked = outrankedAddresses();
  const all = devices.flatMap(({ addresses }) => addresses.map(({ address }) => address));
  return new Set(all.filter((address) => !outranked.has(address)));
}
