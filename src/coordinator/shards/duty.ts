/**
 * Decides whether this coordinator creates epochs. Only the leader knows which hosts are drained, and each coordinator has its
 * own record of trackers that have failed. So the others leave placement to the leader, as long as it can do that work.
 */
import type { Membership } from "../../cluster/membership/membership.ts";
import type { Clock } from "../../runtime/clock.ts";
import { isLiving, placesByHost } from "./hosts.ts";

export interface Leadership {
  leads(): boolean;
  /** The endpoint of the leader, if that is another coordinator. */
  otherLeader(): string | undefined;
}

/** Longer than an election. */
const leaderlessMs = 15_000;

export class Duty {
  readonly #leadership: Leadership;
  readonly #membership: Pick<Membership, "members">;
  readonly #clock: Clock;
  #ledAtMs: number;

  constructor(leadership: Leadership, membership: Pick<Membership, "members">, clock: Clock) {
    this.#leadership = leadership;
    this.#membership = membership;
    this.#clock = clock;
    this.#ledAtMs = clock.monotonicMs();
  }

  /** Call it regularly: it measures for how long there has been no leader that gossips. */
  isOnDuty(): boolean {
    const [members, nowMs] = [this.#membership.members(), this.#clock.monotonicMs()];
    const [leads, other] = [this.#leadership.leads(), this.#leadership.otherLeader()];
    const follows = other !== undefined && members.some((one) => isLiving(one) && one.services["grpc"] === other);
    if (leads || follows) this.#ledAtMs = nowMs;
    return leads || !placesByHost(members) || nowMs - this.#ledAtMs >= leaderlessMs;
  }
}
