/**
 * Tells whether this host has lately answered a handshake with a SYN cookie. The kernel keeps no socket for such a
 * handshake, so no listing shows it, and its client may still complete it.
 */
import type { Clock } from "../../runtime/clock.ts";
import { readKernelText } from "../../runtime/kernel-text.ts";

/** How long Linux accepts a cookie. */
const validMs = 120_000;

/** The cookies that TCP and netfilter's synproxy have sent in this network namespace. Undefined if the kernel does not say. */
export function countSynCookies(read: (file: string) => string = readKernelText): number | undefined {
  const [names = [], values = []] = (read("/proc/self/net/netstat").match(/^TcpExt:.*/gm) ?? []).map((line) =>
    line.split(" "),
  );
  const ofTcp = values[names.indexOf("SyncookiesSent")];
  // After its header, the file has a line for each processor. The second column counts the answered SYNs.
  const ofProxy = read("/proc/self/net/stat/synproxy").trim().split("\n").slice(1);
  return ofTcp === undefined
    ? undefined
    : ofProxy.reduce((sum, line) => sum + Number.parseInt(line.split(/\s+/)[1] ?? "0", 16), Number(ofTcp));
}

export class SynCookies {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #count: () => number | undefined;
  /** The last count. The cookies of a first count above 0 may all be recent. */
  #sent: number | undefined = 0;
  /** When the count was last read, and when it was last seen to have changed, monotonic milliseconds. */
  #readMs = Number.NEGATIVE_INFINITY;
  #changedMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, "monotonicMs">, count: () => number | undefined = countSynCookies) {
    this.#clock = clock;
    this.#count = count;
  }

  /** Whether a cookie may still be valid. It reads the kernel's count if the last one is `ageMaxMs` old. */
  areValid(ageMaxMs: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#readMs >= ageMaxMs) {
      const sent = this.#count();
      if (sent === undefined || sent !== this.#sent) this.#changedMs = nowMs;
      this.#sent = sent;
      this.#readMs = nowMs;
    }
    return nowMs - this.#changedMs < validMs;
  }
}
