/**
 * Asks the clients' LAN who is on it, for src/core/remap/segment-proof.ts.
 *
 * Each question has the device's own address as its sender, and carries no claim. So no neighbour learns another link-layer
 * address for the moving address, and no standby takes the question for a holder's.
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

/** A question is repeated after this time. */
const roundMs = 100;
/** How long the agent waits for answers: from the holder alone, and from neighbours. */
const patienceMs = { holder: 200, neighbours: 1_000 } as const;
/** The pause between two looks for answers doubles from this one, up to a quarter of a round. */
const firstLookMs = 1;

interface Inquiry {
  readonly request: SegmentRequest;
  readonly port: LanPort;
  readonly asked: readonly IpAddress[];
  readonly router: IpAddress | undefined;
  readonly endMs: number;
  readonly answers: SegmentAnswer[];
  dueMs: number;
  isComplete: boolean;
}

export class SegmentQuestions implements Disposable {
  readonly #parts: SegmentQuestionsParts;
  #inquiries: readonly Inquiry[] = [];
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
    const dueMs = clock.monotonicMs();
    const endMs = dueMs + (request.neighbours === undefined ? patienceMs.holder : patienceMs.neighbours);
    return [{ request, port, asked, router, dueMs, endMs, answers: [], isComplete: false }];
  }

  /** Returns whether a report has changed. */
  #advance(pauseMs: number): boolean {
    const { clock, onChange } = this.#parts;
    const nowMs = clock.monotonicMs();
    const open = this.#inquiries.filter(({ isComplete }) => !isComplete);
    for (const inquiry of open.filter(({ dueMs }) => nowMs >= dueMs)) {
      const { asked, answers, port } = inquiry;
      inquiry.dueMs = nowMs + roundMs;
      for (const address of asked) if (!answers.some((answer) => answer.address === address)) port.ask(address);
    }
    const hasNews = this.#listen();
    for (const inquiry of open) inquiry.isComplete = nowMs >= inquiry.endMs;
    this.#timer?.[Symbol.dispose]();
    this.#timer = open.every(({ isComplete }) => isComplete)
      ? undefined
      : clock.after(pauseMs, () => {
          if (this.#advance(Math.min(2 * pauseMs, roundMs / 4))) onChange();
        });
    return hasNews || open.some(({ isComplete }) => isComplete);
  }

  #listen(): boolean {
    let hasNews = false;
    for (const { device, address, linkAddress } of this.#parts.lan.receive())
      for (const { port, asked, answers } of this.#inquiries) {
        const answer = { address, linkAddress };
        if (port.device !== device || !asked.includes(address) || answers.length >= segmentAnswersMax) continue;
        if (answers.some((known) => isDeepStrictEqual(known, answer))) continue;
        answers.push(answer);
        hasNews = true;
      }
    return hasNews;
  }
}
