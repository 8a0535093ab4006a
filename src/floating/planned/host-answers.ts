/** What an agent tells its peers about its whole host: a stopped keepalived, and the results of the checks in its configuration. */
import type { IpAddress } from "../../core/flow/address.ts";
import { fnv1a32 } from "../../core/flow/shard.ts";
import { type CheckCommand, runCommand } from "../../host/checks/probes.ts";
import type { Clock } from "../../runtime/clock.ts";
import { isConfiguredFor, runsVrrp } from "../keepalived/presence.ts";
import type { MoverCommands } from "../movers/commands.ts";
import type { NamedCheck } from "./inquiry.ts";

export const checkStates = ["fails", "passes", "runs"] as const;
export type CheckState = (typeof checkStates)[number];

/** Version 0.6.0 neither sends nor reads these two answers. */
export const stoppedMoverAnswer: number = fnv1a32("keepalived stopped");
export const checkAnswerOf = ({ address, name }: NamedCheck, state: CheckState): number =>
  fnv1a32(`${address} check ${name} ${state}`);

export interface AnswerSettings {
  readonly mover?: MoverCommands | undefined;
  readonly checks?: readonly CheckCommand[] | undefined;
}

/** The time between two looks at a keepalived about which nobody asks. */
const lookMs = 2_000;
/** A check runs again if a peer still asks this long after its end. */
const resultMs = 1_500;
const runningMax = 16;

export class HostAnswers implements Disposable {
  readonly #settings: AnswerSettings;
  readonly #clock: Clock;
  readonly #stop = new AbortController();
  readonly #runs = new Map<string, { readonly state: CheckState; readonly untilMs: number }>();
  #lookDueMs = 0;
  /** keepalived has run, or has a configuration for the addresses. */
  #usesKeepalived: boolean | undefined;

  constructor(settings: AnswerSettings, clock: Clock) {
    this.#settings = settings;
    this.#clock = clock;
  }

  get checkNames(): string[] {
    return this.#settings.checks?.map(({ name }) => name) ?? [];
  }

  /** A host that may use another mover tells of keepalived only if a peer asks. */
  isMoverStopped(addresses: readonly IpAddress[], isAsked: boolean): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#settings.mover !== undefined || (!isAsked && nowMs < this.#lookDueMs)) return false;
    const runs = runsVrrp();
    this.#usesKeepalived = runs || (this.#usesKeepalived ?? isConfiguredFor(addresses));
    const isStopped = !runs && (isAsked || this.#usesKeepalived);
    this.#lookDueMs = isStopped ? nowMs : nowMs + lookMs;
    return isStopped;
  }

  /** Starts the check unless it runs or has just ended. @param own this host's address towards the peer */
  stateOf({ address, name }: NamedCheck, own: IpAddress): CheckState {
    for (const [key, { untilMs }] of this.#runs) if (untilMs <= this.#clock.monotonicMs()) this.#runs.delete(key);
    const key = `${address} ${name}`;
    const known = this.#runs.get(key);
    if (known !== undefined) return known.state;
    if ([...this.#runs.values()].filter(({ state }) => state === "runs").length >= runningMax) return "runs";
    this.#runs.set(key, { state: "runs", untilMs: Number.POSITIVE_INFINITY });
    const end = (state: CheckState): void =>
      void this.#runs.set(key, { state, untilMs: this.#clock.monotonicMs() + resultMs });
    runCommand(name, { address, private: own }, this.#settings.checks ?? [], this.#stop.signal).then(
      ({ passing }) => end(passing ? "passes" : "fails"),
      () => end("fails"),
    );
    return "runs";
  }

  [Symbol.dispose](): void {
    this.#stop.abort();
  }
}
