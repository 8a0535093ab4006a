/**
 * The agent's part in finding a drain's ports. It applies the changes of this host's drain, and the offers of its peers. They last
 * through the planned drain and the return. The packaged agent can't write its configuration, so that stays as it is.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { AddressList } from "../address-list.ts";
import { entryOf } from "../draining.ts";
import { type AppliedChange, basisOf, type Choice, mayKeep, type PortChange } from "./changes.ts";
import type { ChangesFile } from "./changes-file.ts";
import { answerToOffer, type Offer, offersIn, offersMax } from "./offers.ts";
import type { PortUse } from "./port-list.ts";
import type { Proposal } from "./proposals.ts";

/** What {@link DrainPorts} reads from its host. */
export interface PortFacts {
  proposals(): ReadonlyMap<string, Proposal>;
  uses(): (address: IpAddress) => readonly PortUse[];
  /** As for {@link offersIn}. */
  outgoingSpan(): number;
  /** Those of this host's offers that the peers have accepted. */
  agreed(offers: readonly Offer[]): readonly Offer[];
}

interface Parts {
  readonly list: Pick<AddressList, "configured" | "setChanges">;
  readonly file: Pick<ChangesFile, "read" | "write">;
  readonly facts: PortFacts;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly log: Pick<Logger, "info" | "error">;
}

/** A change waits this long for its drain to begin. */
const leadMs = 60_000;
/** Reading the programs takes long, and a peer repeats its offers twice a second. */
const usesMs = 2_000;

export class DrainPorts {
  readonly #parts: Parts;
  readonly #changes = new Map<string, { readonly change: AppliedChange; readonly untilMs: number }>();
  #uses: { readonly of: ReturnType<PortFacts["uses"]>; readonly untilMs: number } | undefined;
  #saved: string;

  /** Gives the list the changes of an earlier agent. */
  constructor(parts: Parts) {
    this.#parts = parts;
    const saved = parts.file.read();
    for (const change of saved) this.#hold(change);
    this.#saved = JSON.stringify(saved);
    parts.list.setChanges(saved);
  }

  /** Takes the changes that a command on this host asks for. */
  takeOwn(offers: readonly Offer[]): void {
    const binding = offers.filter(({ isBinding }) => isBinding);
    if (binding.length > 0) for (const offer of this.#parts.facts.agreed(binding)) this.#take(offer);
  }

  /** Takes the offers among a peer's questions, and returns the answers. */
  answer(asked: readonly number[], shared: readonly IpAddress[]): { address: IpAddress; value: number }[] {
    const { facts, list } = this.#parts;
    const offers = asked.length === 0 ? [] : offersIn(asked, shared, facts.outgoingSpan());
    if (offers.length === 0) return [];
    const proposals = facts.proposals();
    return offers.map((offer) => {
      const { address } = offer;
      const entry = entryOf(address, list.configured);
      const accepts = entry !== undefined && this.#accepts({ entry, proposal: proposals.get(address) }, offer);
      if (accepts && offer.isBinding) this.#take(offer);
      return { address, value: answerToOffer(offer, accepts) };
    });
  }

  /** Drops the changes that no drain needs, and gives the list the others. */
  apply(isPlanned: (address: IpAddress) => boolean): void {
    const { list, file, clock, log } = this.#parts;
    for (const [key, { change, untilMs }] of this.#changes) {
      const entry = entryOf(change.address, list.configured);
      const isOver = untilMs <= clock.monotonicMs() && !isPlanned(change.address);
      if (isOver || entry === undefined || basisOf(entry) !== change.basis) this.#changes.delete(key);
    }
    const changes = Array.from(this.#changes.values(), ({ change }) => change);
    const text = JSON.stringify(changes);
    if (text === this.#saved) return;
    this.#saved = text;
    list.setChanges(changes);
    log.info({ changes }, "the ports that a drain has found have changed");
    try {
      file.write(changes);
    } catch (error) {
      log.error({ error }, "could not save the ports that a drain has found");
    }
  }

  #accepts(choice: Choice, offer: Offer): boolean {
    if (this.#changes.size >= 2 * offersMax && !this.#changes.has(keyOf(offer))) return false;
    const nowMs = this.#parts.clock.monotonicMs();
    if (this.#uses === undefined || this.#uses.untilMs <= nowMs)
      this.#uses = { of: this.#parts.facts.uses(), untilMs: nowMs + usesMs };
    return mayKeep(choice, offer.port, this.#uses.of(offer.address));
  }

  #take({ address, port, keeps }: PortChange): void {
    const entry = entryOf(address, this.#parts.list.configured);
    if (entry !== undefined) this.#hold({ address, port, keeps, basis: basisOf(entry) });
  }

  #hold(change: AppliedChange): void {
    this.#changes.set(keyOf(change), { change, untilMs: this.#parts.clock.monotonicMs() + leadMs });
  }
}

const keyOf = ({ address, port }: PortChange): string => `${address} ${port}`;
