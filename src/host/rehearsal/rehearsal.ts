/** The client's end of a rehearsal: connections and UDP flows that check every answer. */
import { createSocket } from "node:dgram";
import { connect, isIPv6 } from "node:net";
import { nameFault } from "../../core/api/name.ts";
import { systemClock } from "../../runtime/clock.ts";
import { datagramBytes, intervalMs, numberedLine, pushRequest } from "./protocol.ts";
import { answerMs, type KindResult, type RehearsalEndpoint, untilAnswered } from "./waiting.ts";

const eachKind = 5;
/** 16 MB: more than twice the largest window that Linux offers by default. */
const linesBeyondWindow = 4_000;
const greetingMs = 3_000;

/** What one connection or flow has seen. */
class Sightings {
  answers = 0;
  fault: string | undefined;
  longestPauseMs = 0;
  #answeredMs: number | undefined;

  answered(): void {
    const nowMs = systemClock.monotonicMs();
    this.longestPauseMs = Math.max(this.longestPauseMs, nowMs - (this.#answeredMs ?? nowMs));
    this.#answeredMs = nowMs;
    this.answers++;
  }

  fail(fault: string): void {
    this.fault ??= fault;
  }
}

interface Holding extends Disposable {
  /** Asks for an answer. */
  ask(): void;
  /** Asks for so many at once. */
  askMany?(count: number): void;
}

const kinds = {
  "TCP that asks": { open: holdConnection, isIdle: false },
  "TCP that receives": { open: (place, source, record) => holdConnection(place, source, record, true), isIdle: false },
  "idle TCP": { open: holdConnection, isIdle: true },
  UDP: { open: holdFlow, isIdle: false },
} satisfies {
  [kind: string]: { open(place: RehearsalEndpoint, source: string, record: Sightings): Holding; isIdle: boolean };
};

export class Rehearsal implements Disposable {
  readonly #place: RehearsalEndpoint;
  readonly #source: string;
  readonly #resources = new DisposableStack();
  readonly #held: { kind: string; isIdle: boolean; record: Sightings; holding: Holding }[] = [];

  /** @param source name of the instance that must give all answers */
  constructor(place: RehearsalEndpoint, source: string) {
    this.#place = place;
    this.#source = source;
  }

  /** Opens everything, and checks it. */
  begin(signal: AbortSignal): Promise<readonly KindResult[]> {
    for (const [kind, { open, isIdle }] of Object.entries(kinds))
      for (let made = 0; made < eachKind; made++) {
        const record = new Sightings();
        const holding = this.#resources.use(open(this.#place, this.#source, record));
        if (!isIdle) this.#resources.use(systemClock.every(intervalMs, holding.ask));
        this.#held.push({ kind, isIdle, record, holding });
      }
    return this.check(signal);
  }

  /** Takes one connection far beyond the TCP window that the source's firewall has last seen. */
  async leaveWindow(signal: AbortSignal): Promise<void> {
    const [first] = this.#held;
    if (first === undefined) return;
    const { holding, record } = first;
    const wanted = record.answers + linesBeyondWindow;
    holding.askMany?.(linesBeyondWindow);
    await untilAnswered(() => record.answers >= wanted || record.fault !== undefined, signal);
  }

  /** Waits for one more answer on each. */
  async check(signal: AbortSignal): Promise<readonly KindResult[]> {
    const before = this.#held.map(({ record }) => record.answers);
    const silent = () => this.#held.filter(({ record }, at) => !record.fault && record.answers === before[at]);
    for (const { holding } of this.#held) holding.ask();
    await untilAnswered(() => silent().length === 0, signal);
    for (const { record } of silent()) record.fail(`no answer for ${answerMs / 1_000} s`);
    return [...Map.groupBy(this.#held, ({ kind }) => kind)].map(([kind, held]) => ({
      kind,
      count: held.length,
      faults: held.flatMap(({ record }) => record.fault ?? []),
      ...(!held[0]?.isIdle && {
        longestPauseMs: Math.round(Math.max(...held.map(({ record }) => record.longestPauseMs))),
      }),
    }));
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}

/** The name of the instance that accepts a new connection; undefined if none does. */
export async function whoAnswers(place: RehearsalEndpoint, signal: AbortSignal): Promise<string | undefined> {
  const socket = connect({ ...place, signal: systemClock.timeout(greetingMs, signal) });
  const greeting = await new Promise<string>((resolve) => {
    socket
      .once("data", (piece) => resolve(piece.toString()))
      .on("error", () => resolve(""))
      .on("close", () => resolve(""));
  });
  socket.destroy();
  signal.throwIfAborted();
  const name = greeting.slice(0, -1);
  return greeting.endsWith("\n") && nameFault(name, "existing") === undefined ? name : undefined;
}

function holdConnection(place: RehearsalEndpoint, source: string, record: Sightings, receives = false): Holding {
  const socket = connect(place).setEncoding("latin1");
  let sent = 0;
  let lines = 0;
  let expected = `${source}\n`;
  let rest = "";
  socket.on("error", (error: NodeJS.ErrnoException) =>
    record.fail(error.code === "ECONNRESET" ? "reset" : error.message),
  );
  socket.on("end", () => record.fail("closed by the other end"));
  socket.on("data", (piece: string) => {
    for (rest += piece; rest.length >= expected.length; expected = numberedLine(lines++)) {
      if (!rest.startsWith(expected)) record.fail("wrong bytes");
      else if (lines > 0) record.answered();
      rest = rest.slice(expected.length);
    }
  });
  if (receives) socket.write(pushRequest);
  return {
    ask: () => void (receives || sent > record.answers || socket.write(numberedLine(sent++))),
    askMany(count) {
      for (let asked = 0; asked < count; asked++) socket.write(numberedLine(sent++));
    },
    [Symbol.dispose]: () => void socket.destroy(),
  };
}

function holdFlow({ host, port }: RehearsalEndpoint, source: string, record: Sightings): Holding {
  const socket = createSocket(isIPv6(host) ? "udp6" : "udp4").on("error", () => undefined);
  socket.on("message", (message, from) => {
    if (from.address !== host) return;
    if (message.toString() === source) record.answered();
    else record.fail("answered by another instance");
  });
  return {
    ask: () => socket.send(Buffer.alloc(datagramBytes), port, host),
    [Symbol.dispose]: () => void socket.close(),
  };
}
