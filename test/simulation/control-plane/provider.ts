/** A provider that moves addresses when its driver asks, and the ways in which it may do that badly. */
import type { Driver } from "../../../src/coordinator/edges/driver.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { DriverOutcome, DriverRequest, DriverVerb } from "../../../src/core/remap/edges/driver-contract.ts";
import { abortable } from "../../../src/runtime/abortable.ts";
import type { Clock } from "../../../src/runtime/clock.ts";
import type { Random } from "../random.ts";
import type { Surroundings } from "./surroundings.ts";

/** What becomes of one request to move. */
export interface Conduct {
  readonly answer: DriverOutcome<"move">;
  /** When the address changes its place: to the requested one, then back, and so on. */
  readonly flipsMs: readonly number[];
}

const accepted = { accepted: true } as const;
const unanswered = { failed: "the driver gave no answer" } as const;

export const conducts = {
  prompt: (random) => ({ answer: accepted, flipsMs: [random.between(0, 400)] }),
  late: (random) => ({
    answer: random.pick<Conduct["answer"]>([accepted, unanswered]),
    flipsMs: [random.between(2_000, 30_000)],
  }),
  twice: (random) => ({ answer: accepted, flipsMs: [0, 600, 1_200].map((ms) => ms + random.between(0, 600)) }),
  never: (random) => ({
    answer: random.pick<Conduct["answer"]>([accepted, unanswered, { refused: "no" }, { retryAfterMs: 1_000 }]),
    flipsMs: [],
  }),
} as const satisfies Record<string, (random: Random) => Conduct>;

const providerHost = "provider";

export class Provider {
  /** By address: the private address that gets its packets. */
  readonly places = new Map<IpAddress, IpAddress>();
  /** Addresses that a request has moved after its remap had stopped waiting for it. */
  readonly displaced = new Set<IpAddress>();
  /** For the next requests to move. Further ones are prompt. */
  readonly nextConducts: (keyof typeof conducts)[] = [];
  flipsDue = 0;
  readonly #world: Surroundings;

  constructor(world: Surroundings) {
    this.#world = world;
  }

  /** The driver in one process of a coordinator. */
  driver(host: string, clock: Clock): Driver {
    const { network, clock: own } = this.#world;
    const call = (verb: DriverVerb, request: DriverRequest<DriverVerb>, signal: AbortSignal): Promise<unknown> => {
      const { promise, resolve } = Promise.withResolvers();
      if (verb === "move") this.#world.tell({ kind: "call", host, request: request as DriverRequest<"move"> });
      network.carry(host, providerHost, own, () => {
        const answer = verb === "move" ? this.#move(request as DriverRequest<"move">) : this.#locate(request.address);
        network.carry(providerHost, host, clock, () => resolve(answer));
      });
      return abortable(promise, signal);
    };
    return { pollMs: 5_000, callsPerMinute: 600, call: call as Driver["call"] };
  }

  #locate(address: IpAddress): DriverOutcome<"locate"> {
    const at = [this.places.get(address) ?? []].flat();
    return { at, onHost: this.#world.layout.isOnHost, clientMtu: 1_500, keepsFlows: false };
  }

  #move({ address, private: to }: DriverRequest<"move">): DriverOutcome<"move"> {
    const { clock, random, ledger } = this.#world;
    const from = this.places.get(address) ?? to;
    const remap = ledger.newestFlipped(address);
    // A remap guards only its source. Each flip back to another place displaces the address again (X6).
    const isGuarded = remap?.phase.kind === "switching" && remap.sourcePrivate === from;
    const isCorrection = this.displaced.has(address) && !isGuarded;
    const isSuperseded = (): boolean => ledger.newestFlipped(address)?.id !== remap?.id;
    const { answer, flipsMs }: Conduct = conducts[this.nextConducts.shift() ?? "prompt"](random);
    for (const [index, ms] of flipsMs.entries()) {
      this.flipsDue++;
      const place = index % 2 === 0 ? to : from;
      clock.after(ms, () => this.#flip(address, place, isCorrection || isSuperseded() ? place : to));
    }
    return answer;
  }

  #flip(address: IpAddress, to: IpAddress, requested: IpAddress): void {
    this.flipsDue--;
    this.places.set(address, to);
    if (this.#world.ledger.placeOf(address) === requested) this.displaced.delete(address);
    else this.displaced.add(address);
    this.#world.tell({ kind: "flip", address, to });
  }
}
