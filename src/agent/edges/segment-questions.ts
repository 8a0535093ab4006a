/**
 * Asks the clients' LAN who is on it, for src/core/remap/segment-proof.ts.
 *
 * Each question has the device's own address as its sender, and carries no claim. So no neighbour learns another link-layer
 * address for the moving address, and no standby takes the question for a holder's.
 *
 * A device sends one question at a time, and all requests share its answer.
 */
import { isDeepStrictEqual } from "node:util";
import type { IpAddress } from "../../core/flow/address.ts";
import {
  type SegmentAnswer,
  type SegmentReport,
  type SegmentRequest,
  segmentAnswersMax,
} from "../../core/node/segment.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Lan, LanPort } from "./lan.ts";

export interface SegmentQuestionsParts {
  readonly lan: Lan;
  readonly onChange: () => void;
  readonly clock: Pick<Clock, "monotonicMs" | "after">;
}

/** Between two questions on a device. It is also the time that an answer may take. */
const gapMs = 125;
/** How often the agent asks for the holder alone, and for the first few addresses of a request with neighbours. */
const triesOf = { holder: 2, neighbours: 3 } as const;
/** These are the holder, the router, and the neighbours that have answered the source. The others are asked once. */
const firstFew = 3;
/** After this time the agent asks no further neighbours. */
const patienceMs = 4_000;
/** The pause between two looks for answers doubles from the first to the longest. */
const firstLookMs = 1;
const longestLookMs = 25;

interface Inquiry {
  readonly request: SegmentRequest;
  readonly port: LanPort;
  readonly asked: readonly IpAddress[];
  readonly router: IpAddress | undefined;
  readonly endMs: number;
  readonly answers: SegmentAnswer[];
  readonly tries: Map<IpAddress, number>;
  askedMs: number;
  isComplete: boolean;
}

interface LastQuestion {
  readonly address: IpAddress;
  readonly atMs: number;
  readonly answers: SegmentAnswer[];
}

export class SegmentQuestions implements Disposable {
  readonly #parts: SegmentQuestionsParts;
  #inquiries: readonly Inquiry[] = [];
  /** By the name of the device, for the length of the gap. */
  readonly #last = new Map<string, LastQuestion>();
  #timer: Disposable | undefined;

  constructor(parts: SegmentQuestionsParts) {
    this.#parts = parts;
  }

  /** Sends the first questions of new and changed requests. */
  sync(requests: readonly SegmentRequest[] = []): void {
    if (requests.length + this.#inquiries.length === 0) return;
    // What has arrived so far is no answer to a new request.
    this.#listen();
    const known = this.#inquiries;
    this.#inquiries = requests.flatMap(
      (request) => known.find((inquiry) => isDeepStrictEqual(inquiry.request, request)) ?? this.#begin(request),
    );
    this.#advance(firstLookMs);
  }

  /** A request has no report if its device has no link-layer address. */
  reports(): readonly SegmentReport[] {
    return this.#inquiries.map(({ request: { id }, port, answers, router, isComplete }) => ({
      id,
      device: port.device,
      answers: [...answers],
      ...(router !== undefined && { router }),
      isComplete,
    }));
  }

  [Symbol.dispose](): void {
    this.#timer?.[Symbol.dispose]();
  }

  #begin(request: SegmentRequest): Inquiry[] {
    const { lan, clock } = this.#parts;
    const port = lan.portFor(request);
    if (port === undefined) return [];
    const { router, neighbours = [] } = request.neighbours === undefined ? {} : port.surroundings();
    const all = [
      request.address,
      ...(router === undefined ? [] : [router]),
      ...(request.neighbours ?? []),
      ...neighbours,
    ];
    const asked = [...new Set(all)].filter((address) => !port.has(address));
    const nowMs = clock.monotonicMs();
    // The target's list of neighbours grows with each answer that the source gets.
    const before = this.#inquiries.find(({ request: { id, neighbours } }) => id === request.id && neighbours);
    const { answers = [], tries = new Map(), askedMs = nowMs - gapMs, endMs = nowMs + patienceMs } = before ?? {};
    return [{ request, port, asked, router, endMs, answers, tries, askedMs, isComplete: false }];
  }

  /** Returns whether a report has changed. */
  #advance(pauseMs: number): boolean {
    const { clock, onChange } = this.#parts;
    const nowMs = clock.monotonicMs();
    const open = this.#inquiries.filter(({ isComplete }) => !isComplete);
    for (const [device, { atMs }] of this.#last) if (nowMs - atMs >= gapMs) this.#last.delete(device);
    for (const inquiry of open.toSorted((a, b) => a.askedMs - b.askedMs)) this.#ask(inquiry, nowMs);
    const hasNews = this.#listen();
    for (const inquiry of open)
      inquiry.isComplete = nextOf(inquiry, nowMs) === undefined && nowMs - inquiry.askedMs >= gapMs;
    this.#timer?.[Symbol.dispose]();
    this.#timer = open.every(({ isComplete }) => isComplete)
      ? undefined
      : clock.after(pauseMs, () => {
          if (this.#advance(Math.min(2 * pauseMs, longestLookMs))) onChange();
        });
    return hasNews || open.some(({ isComplete }) => isComplete);
  }

  #ask(inquiry: Inquiry, nowMs: number): void {
    const { port } = inquiry;
    const address = nextOf(inquiry, nowMs);
    if (address === undefined || this.#last.has(port.device) || !port.ask(address)) return;
    this.#last.set(port.device, { address, atMs: nowMs, answers: [] });
    for (const each of this.#askingFor(address, port.device)) {
      each.tries.set(address, (each.tries.get(address) ?? 0) + 1);
      each.askedMs = nowMs;
    }
  }

  #askingFor(address: IpAddress, device: string): readonly Inquiry[] {
    return this.#inquiries.filter(({ port, asked }) => port.device === device && asked.includes(address));
  }

  #listen(): boolean {
    const count = (): number => this.#inquiries.reduce((sum, { answers }) => sum + answers.length, 0);
    const before = count();
    for (const { device, ...answer } of this.#parts.lan.receive()) {
      const last = this.#last.get(device);
      if (last?.address === answer.address) add(answer, last.answers);
      for (const { answers } of this.#askingFor(answer.address, device)) add(answer, answers);
    }
    // Any answer of the source proves its segment, so the remaps of a drain need not wait for a question each.
    for (const { port, request, answers, isComplete } of this.#inquiries)
      if (request.neighbours === undefined && !isComplete)
        for (const answer of this.#last.get(port.device)?.answers ?? []) add(answer, answers);
    return count() > before;
  }
}

function add(answer: SegmentAnswer, answers: SegmentAnswer[]): void {
  if (answers.length < segmentAnswersMax && !answers.some((known) => isDeepStrictEqual(known, answer)))
    answers.push(answer);
}

/** The address to ask for next; undefined if the inquiry has asked enough. */
function nextOf({ request, asked, answers, tries, endMs }: Inquiry, nowMs: number): IpAddress | undefined {
  const triesAt = (address: IpAddress): number => tries.get(address) ?? 0;
  const triesMax = triesOf[request.neighbours === undefined ? "holder" : "neighbours"];
  return asked
    .filter((address, at) => triesAt(address) < (at < firstFew ? triesMax : Number(nowMs < endMs)))
    .filter((address) => !answers.some((answer) => answer.address === address))
    .sort((a, b) => triesAt(a) - triesAt(b))[0];
}
