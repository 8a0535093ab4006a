/**
 * Tests this host's ports on request. Some servers block a host that opens many connections without a request. So while a caller
 * polls, a test connection that has passed is repeated only if its listener changes.
 */
import { setMaxListeners } from "node:events";
import { isTestFailure, type TestOutcome, type TestQuery } from "../../core/serving/test-connections.ts";
import type { Clock } from "../../runtime/clock.ts";
import { listListeners } from "../connections/listeners.ts";
import { openConntrack } from "../kernel/conntrack/conntrack.ts";
import { KernelError } from "../kernel/kernel-error.ts";
import { isOnLink } from "../kernel/routing/route.ts";
import { openRouteSocket } from "../kernel/routing/rtnetlink.ts";
import { openSockDiag } from "../kernel/sockets/sock-diag.ts";
import { connectOnce } from "./connect-once.ts";
import { type TestEnd, type TestedHost, testEndsOf } from "./ends.ts";

export interface TestConnectionSettings {
  /** False: every outcome is `unknown`. */
  readonly tryPorts?: boolean | undefined;
}

/** How long a silent server must leave the connection open. A healthy drain waits only the short time. */
const waitMs = { short: 250, long: 1_000 } as const;
/**
 * How long a result is used again: after its end, or after its last use if it has passed. A longer pause means a new drain or
 * resume. `waiting`: somebody waits for a server whose test connection has failed.
 */
const reuseMs = { failed: 400, other: 2_000, waiting: 10_000 } as const;
/** Further ports stay unknown. */
const runningMax = 256;

interface Attempt {
  readonly outcome: Promise<TestOutcome>;
  ended?: { readonly atMs: number; readonly outcome: TestOutcome };
}

interface TesterOptions {
  /** One command makes all requests, so its pauses don't matter. */
  readonly hasOneCaller?: boolean;
  readonly endsOf?: typeof findEnds;
}

export class PortTester implements Disposable {
  readonly #isEnabled: boolean;
  readonly #hasOneCaller: boolean;
  readonly #clock: Clock;
  readonly #findEnds: typeof findEnds;
  readonly #stop = new AbortController();
  readonly #attempts = new Map<string, Attempt>();
  #running = 0;

  constructor(
    { tryPorts = true }: TestConnectionSettings,
    clock: Clock,
    { hasOneCaller = false, endsOf = findEnds }: TesterOptions = {},
  ) {
    this.#hasOneCaller = hasOneCaller;
    this.#isEnabled = tryPorts;
    this.#clock = clock;
    this.#findEnds = endsOf;
    setMaxListeners(0, this.#stop.signal);
  }

  /** Returns an outcome for each request, within two seconds. */
  async run(query: TestQuery): Promise<TestOutcome[]> {
    const { requests, isControl } = query;
    if (!this.#isEnabled || requests.length === 0) return requests.map(() => "unknown");
    const nowMs = this.#clock.monotonicMs();
    const ageMsOf = ({ ended }: Attempt): number =>
      this.#hasOneCaller && ended?.outcome === "passed" ? 0 : nowMs - (ended?.atMs ?? nowMs);
    for (const [key, attempt] of this.#attempts) if (ageMsOf(attempt) >= reuseMs.waiting) this.#attempts.delete(key);
    const all = this.#findEnds(query).map((ends) => ({ ends, key: JSON.stringify([isControl, ends]) }));
    const hasFailed = (key: string): boolean => isTestFailure(this.#attempts.get(key)?.ended?.outcome);
    const otherMs = isControl || all.some(({ key }) => hasFailed(key)) ? reuseMs.waiting : reuseMs.other;
    return await Promise.all(
      all.map(({ ends, key }) => {
        const last = this.#attempts.get(key);
        if (last !== undefined && ageMsOf(last) < (hasFailed(key) ? reuseMs.failed : otherMs)) {
          if (last.ended?.outcome === "passed") last.ended = { ...last.ended, atMs: nowMs };
          return last.outcome;
        }
        if (ends.length === 0 || this.#running >= runningMax) return "unknown";
        // A proxy that is slow to close must not look like a server that has started.
        return this.#begin(key, ends, isControl || hasFailed(key) ? waitMs.long : waitMs.short);
      }),
    );
  }

  [Symbol.dispose](): void {
    this.#stop.abort();
  }

  async #begin(key: string, ends: readonly TestEnd[], limitMs: number): Promise<TestOutcome> {
    const attempt: Attempt = { outcome: this.#testAll(ends, limitMs) };
    this.#attempts.set(key, attempt);
    this.#running++;
    const outcome = await attempt.outcome;
    this.#running--;
    attempt.ended = { atMs: this.#clock.monotonicMs(), outcome };
    return outcome;
  }

  /** One end that passes is enough. A socket beside a NAT rule is mostly docker-proxy, which leads to the same server. */
  async #testAll(ends: readonly TestEnd[], limitMs: number): Promise<TestOutcome> {
    const testEach = (kind: TestEnd["via"], ms: number): Promise<TestOutcome[]> =>
      Promise.all(
        ends.filter(({ via }) => via === kind).map((end) => connectOnce(end, ms, this.#clock, this.#stop.signal)),
      );
    const translated = await testEach("dnat", limitMs);
    if (!translated.every(isTestFailure)) return translated.includes("passed") ? "passed" : "unknown";
    const [direct = "unknown"] = await testEach("socket", translated.length > 0 ? waitMs.long : limitMs);
    return direct === "passed" ? direct : (translated[0] ?? direct);
  }
}

/** Returns the ends for each request. There are none if the kernel gives no listing. */
function findEnds({ requests }: TestQuery): (readonly TestEnd[])[] {
  try {
    using diag = openSockDiag();
    using netfilter = openConntrack();
    using routes = openRouteSocket();
    const host: TestedHost = {
      listeners: listListeners({ diag, netfilter }),
      isNear: (address) => isOnLink(routes, address),
    };
    return requests.map((request) => testEndsOf(request, host));
  } catch (error) {
    if (!(error instanceof KernelError)) throw error;
    return requests.map(() => []);
  }
}
