/** Tells the neighbours on a LAN which addresses this host holds. */

import type { IpAddress } from "../../core/flow/address.ts";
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
 * connections to itself. The limit lets it win the clients back if the target fails in the flip.
 */
const armedSilenceMs = 10_000;
/** Another kernel on the LAN answers within this time. */
const answerMs = 5;

interface Held {
  readonly hostAddress: IpAddress;
  readonly generation: bigint;
  readonly laterPauseMs: number;
  readonly silentUntilMs: number | undefined;
  sent: number;
  dueMs: number;
}

export class Announcer implements Disposable {
  readonly #parts: AnnouncerParts;
  #held: ReadonlyMap<IpAddress, Held> = new Map();
  #isConfirmed = false;
  readonly #waits = new Set<Disposable>();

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

  tick(): void {
    const nowMs = this.#parts.clock.monotonicMs();
    for (const [address, held] of this.#held) {
      if (nowMs < held.dueMs || (held.sent > firstPausesMs.length && !this.#isConfirmed)) continue;
      if (held.sent > 0 && nowMs < (held.silentUntilMs ?? nowMs)) continue;
      held.dueMs = nowMs + (firstPausesMs[held.sent++] ?? held.laterPauseMs);
      const hasRival = held.sent > 1 ? this.#parts.askForRival(address) : undefined;
      if (hasRival === undefined) this.#send(address, held);
      else this.#sendUnless(hasRival, address);
    }
  }

  [Symbol.dispose](): void {
    for (const wait of this.#waits) wait[Symbol.dispose]();
  }

  /** A partition may just have ended. The announcement would then draw the other holder's clients here, to be reset. */
  #sendUnless(hasRival: () => boolean, address: IpAddress): void {
    const wait = this.#parts.clock.after(answerMs, () => {
      this.#waits.delete(wait);
      const held = this.#held.get(address);
      if (held !== undefined && !hasRival()) this.#send(address, held);
    });
    this.#waits.add(wait);
  }

  #send(address: IpAddress, { hostAddress, sent }: Held): void {
    const { socket, devices, log } = this.#parts;
    const device = segmentDevice(devices(), address, hostAddress);
    if (device === undefined || device.linkAddress === "") return;
    for (const frame of announcements(address, device.linkAddress)) {
      const errno = socket.send(frame, device.index);
      if (errno !== undefined && sent === 1) log.warn({ address, errno }, "could not announce an address");
    }
  }
}
