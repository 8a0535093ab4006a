/** Judges from the notes of a host's kernel whether the clients of one address are served. Times are monotonic. */
import { type Port, sortedPorts } from "../flow/port.ts";
import type { ClientReport } from "./clients.ts";

/** For each port, the time of a packet. */
export type PortTimes = ReadonlyMap<Port, number>;

export interface ClientNotes {
  readonly reached: boolean;
  /** The last SYN. */
  readonly asked: PortTimes;
  /** The last SYN-ACK or datagram, also of an earlier holder. */
  readonly answered: PortTimes;
  /** The last reset of a SYN, or "port unreachable". */
  readonly refused: PortTimes;
  /** Ports with a SYN-ACK to which its client has not replied. */
  readonly pending: ReadonlySet<Port>;
  /** The first complete handshake, or the first datagram, of this host. */
  readonly served: PortTimes;
}

/** A client repeats its SYN after a second. */
const answerMs = 1_000;
/** Longer than the round trip of a client, with one retransmission. */
const handshakeMs = 2_500;

export class ClientJudge {
  #firstServedMs: number | undefined;
  /** Ports at which an answer has reached a client. A firewall may drop other clients' packets there on purpose. */
  readonly #working = new Set<Port>();
  /** Since when clients have waited at each port. */
  #waitingMs: PortTimes = new Map();
  #listening: ReadonlySet<Port> | undefined;
  /** When a server began to listen at a port. What clients met before says nothing about that server. */
  readonly #startedMs = new Map<Port, number>();

  get firstServedMs(): number | undefined {
    return this.#firstServedMs;
  }

  /** `listening`: the watched ports at which the host has a listener now. */
  judge(
    notes: ClientNotes,
    listening: readonly Port[],
    nowMs: number,
  ): Pick<ClientReport, "reached" | "refused" | "unanswered"> {
    for (const port of listening) if (this.#listening?.has(port) === false) this.#startedMs.set(port, nowMs);
    this.#listening = new Set(listening);
    if (notes.served.size > 0) this.#firstServedMs ??= Math.min(...notes.served.values());
    for (const port of notes.served.keys()) this.#working.add(port);
    const isAfter = (times: PortTimes, port: Port, atMs: number): boolean =>
      atMs > (times.get(port) ?? Number.NEGATIVE_INFINITY);
    const refused = [...notes.refused]
      .filter(([port, atMs]) => isAfter(this.#startedMs, port, atMs) && isAfter(notes.answered, port, atMs))
      .map(([port]) => port);
    const waiting = [...notes.asked].filter(
      ([port, atMs]) =>
        isAfter(this.#startedMs, port, atMs) &&
        !this.#working.has(port) &&
        !refused.includes(port) &&
        (!notes.answered.has(port) || notes.pending.has(port)),
    );
    this.#waitingMs = new Map(waiting.map(([port, atMs]) => [port, this.#waitingMs.get(port) ?? atMs]));
    const unanswered = [...this.#waitingMs]
      .filter(([port, sinceMs]) => nowMs - sinceMs >= (notes.answered.has(port) ? handshakeMs : answerMs))
      .map(([port]) => port);
    return { reached: notes.reached, refused: sortedPorts(refused), unanswered: sortedPorts(unanswered) };
  }
}
