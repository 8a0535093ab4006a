/** Tells the neighbours on a LAN which addresses this host holds. */

import type { LanBudgets } from "../../core/failover/packet-budget.ts";
import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { AgentState } from "../../core/node/state.ts";
import { segmentDevice } from "../../host/dataplane/agent/client-devices.ts";
import { announcements } from "../../host/dataplane/packets/announcement.ts";
import type { NetworkDevice } from "../../host/kernel/devices/device.ts";
import type { FrameSocket } from "../../host/kernel/sockets/frame-socket.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { ClaimKeeper } from "../claims/claim-keeper.ts";

export interface AnnouncerParts {
  readonly socket: Pick<FrameSocket, "send">;
  readonly devices: () => readonly NetworkDevice[];
  readonly askForRival: ClaimKeeper["askForRival"];
  readonly budgets: LanBudgets;
  readonly clock: Pick<Clock, "monotonicMs" | "after">;
  readonly log: Logger;
}

/** Pauses after the first announcements. The source may still answer a neighbour's question during the first ones. */
const firstPausesMs = [250, 500, 1_000, 2_000];
/** Later announcements update neighbours that missed the first ones, or that have learnt a former holder's link-layer address. */
const refreshMs = 10_000;
/** A former holder that still has connections may return at any moment. */
const followingMs = 1_000;
/**
 * An armed source repeats no announcement for this long. It learns late of the flip, and would draw the target's first
 * connections to itself. Afterwards it announces only if no other host answers, and so wins the clients back from a failed target.
 */
const armedSilenceMs = 10_000;
/** Another kernel on the LAN answers within this time. */
const answerMs = 5;
/** Between the later announcements of two addresses, so that their rate does not grow with the addresses. */
const refreshGapMs = 1_000;
/** For announcements that wait for their budget. A busy agent ticks sooner. */
const retryMs = 300;

interface Held {
  readonly hostAddress: IpAddress;
  readonly generation: bigint;
  readonly laterPauseMs: number;
  readonly silentUntilMs: number | undefined;
  sent: number;
  dueMs: number;
}

interface Due {
  readonly address: IpAddress;
  readonly held: Held;
  readonly device: NetworkDevice;
}

export class Announcer implements Disposable {
  readonly #parts: AnnouncerParts;
  #held: ReadonlyMap<IpAddress, Held> = new Map();
  #isConfirmed = false;
  readonly #waits = new Set<Disposable>();
  /** The addresses whose announcements wait for a rival's answer. */
  readonly #asking = new Set<IpAddress>();
  /** By {@link queueOf}: when the last of the later announcements was sent, if that was within the gap. */
  readonly #refreshedMs = new Map<string, number>();
  #behind: ReadonlySet<number> = new Set();
  #retry: Disposable | undefined;

  constructor(parts: AnnouncerParts) {
    this.#parts = parts;
  }

  /** Takes a state that a coordinator has just sent. */
  sync(state: AgentState): void {
    this.#isConfirmed = true;
    this.announce(state, []);
  }

  /** Takes a state that this host's claims have changed. The announcements of the addresses `anew` begin again. */
  announce({ addresses }: AgentState, anew: readonly IpAddress[]): void {
    const nowMs = this.#parts.clock.monotonicMs();
    const held = addresses.flatMap(({ address, generation, onHost, follows, egress }) => {
      if (onHost?.announce !== "lan") return [];
      const known = anew.includes(address) ? undefined : this.#held.get(address);
      const fresh = { hostAddress: onHost.hostAddress, generation, sent: 0, dueMs: 0 };
      const laterPauseMs = follows.length > 0 ? followingMs : refreshMs;
      const silentUntilMs = egress.kind === "armed" ? (known?.silentUntilMs ?? nowMs + armedSilenceMs) : undefined;
      return [
        [address, { ...(known?.generation === generation ? known : fresh), laterPauseMs, silentUntilMs }] as const,
      ];
    });
    this.#held = new Map(held);
    this.tick();
  }

  /** Without a coordinator this host can't know whether its addresses have moved. */
  disconnected(): void {
    this.#isConfirmed = false;
  }

  /** Whether an address still waits for its first announcement on the device with this index. */
  isBehindAt(device: number): boolean {
    return this.#behind.has(device);
  }

  tick(): void {
    const nowMs = this.#parts.clock.monotonicMs();
    this.#retry?.[Symbol.dispose]();
    for (const [queue, atMs] of this.#refreshedMs) if (nowMs - atMs >= refreshGapMs) this.#refreshedMs.delete(queue);
    const due = this.#due(nowMs);
    const repeats = due.filter(({ held }) => held.sent > 0);
    const unsent = due.filter((one) => one.held.sent === 0 && !this.#send(one));
    this.#behind = new Set(unsent.map(({ device }) => device.index));
    const ready = repeats.filter(({ device }) => !this.#behind.has(device.index));
    for (const [queue, all] of Map.groupBy(ready, queueOf)) {
      if (this.#refreshedMs.has(queue)) continue;
      const batch = all.filter(({ held }, at) => at === 0 || !isRefresh(held));
      this.#repeat(batch.filter(({ held }) => !isArmed(held)));
      // Each address flips at its own time, so each needs its own question.
      for (const one of batch) if (isArmed(one.held)) this.#repeat([one]);
    }
    if (due.some(({ held }) => held.dueMs <= nowMs && !isRefresh(held)))
      this.#retry = this.#parts.clock.after(retryMs, () => this.tick());
  }

  [Symbol.dispose](): void {
    this.#retry?.[Symbol.dispose]();
    for (const wait of this.#waits) wait[Symbol.dispose]();
  }

  /** The longest wait comes first. */
  #due(nowMs: number): Due[] {
    const due = [...this.#held].filter(([address, held]) => {
      if (nowMs < held.dueMs || (isRefresh(held) && !this.#isConfirmed)) return false;
      return held.sent === 0 || (nowMs >= (held.silentUntilMs ?? nowMs) && !this.#asking.has(address));
    });
    const devices = due.length === 0 ? [] : this.#parts.devices();
    return due
      .flatMap(([address, held]) => {
        const device = segmentDevice(devices, address, held.hostAddress);
        return device === undefined || device.linkAddress === "" ? [] : { address, held, device };
      })
      .sort((a, b) => a.held.dueMs - b.held.dueMs);
  }

  /**
   * A partition may just have ended. An announcement would then draw the other holder's clients here, to be reset. So one
   * question precedes the announcements of these addresses.
   */
  #repeat(batch: readonly Due[]): void {
    for (const [at, one] of batch.entries()) {
      const hasRival = this.#parts.askForRival(one.address, isArmed(one.held));
      if (hasRival === undefined && this.#send(one)) continue;
      if (typeof hasRival === "function") this.#sendUnless(hasRival, batch.slice(at));
      return;
    }
  }

  #sendUnless(hasRival: () => boolean, batch: readonly Due[]): void {
    for (const { address } of batch) this.#asking.add(address);
    const wait = this.#parts.clock.after(answerMs, () => {
      this.#waits.delete(wait);
      const isOmitted = hasRival();
      for (const one of batch) {
        this.#asking.delete(one.address);
        const held = this.#held.get(one.address);
        if (held?.sent !== one.held.sent) continue;
        if (isOmitted) this.#advance({ ...one, held });
        else this.#send({ ...one, held });
      }
    });
    this.#waits.add(wait);
  }

  /** False if the budget is used up. */
  #send(due: Due): boolean {
    const { socket, budgets, log } = this.#parts;
    const { address, held, device } = due;
    const frames = announcements(address, device.linkAddress);
    return budgets.announcements.spend(device.index, { packets: frames.length }, () => {
      for (const frame of frames) {
        const errno = socket.send(frame, device.index);
        if (errno !== undefined && held.sent === 0) log.warn({ address, errno }, "could not announce an address");
      }
      this.#advance(due);
    });
  }

  #advance(due: Due): void {
    const { held } = due;
    const nowMs = this.#parts.clock.monotonicMs();
    if (isRefresh(held)) this.#refreshedMs.set(queueOf(due), nowMs);
    held.dueMs = nowMs + (firstPausesMs[held.sent++] ?? held.laterPauseMs);
  }
}

const isArmed = ({ silentUntilMs }: Held): boolean => silentUntilMs !== undefined;
const isRefresh = ({ sent }: Held): boolean => sent > firstPausesMs.length;

/** An address that still drains does not wait behind those at rest. */
function queueOf({ address, held, device }: Due): string {
  return `${device.index} ${isRefresh(held) ? `${familyOf(address)} ${held.laterPauseMs}` : "first"}`;
}
