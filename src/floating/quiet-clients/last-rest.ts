/** Notes until when UDP clients may have sent unseen, because no rule applies to the clients of an address that rests. */
import { z } from "zod";

/** Times since the boot. */
export const lastRestSchema = z.object({
  endedUptimeMs: z.number(),
  /** No socket of this host received a datagram between this time and the end of the rest. Absent: none ever did. */
  datagramUptimeMs: z.number().optional(),
});

export type LastRest = Readonly<z.infer<typeof lastRestSchema>>;

const sampleMs = 5_000;

export class RestWatch {
  readonly #countDatagrams: () => number | undefined;
  #datagrams: number | undefined = 0;
  #sampledUptimeMs = Number.NEGATIVE_INFINITY;
  #datagramUptimeMs: number | undefined;
  #last: LastRest | undefined;

  constructor(countDatagrams: () => number | undefined) {
    this.#countDatagrams = countDatagrams;
  }

  /** Call it regularly. Returns undefined while an address rests. The time before the first call counts as a rest. */
  update(isResting: boolean, uptimeMs: number): LastRest | undefined {
    if (isResting) {
      this.#last = undefined;
      if (uptimeMs - this.#sampledUptimeMs >= sampleMs) this.#sample(uptimeMs);
    } else if (this.#last === undefined) {
      this.#sample(uptimeMs);
      this.#last = { endedUptimeMs: uptimeMs, datagramUptimeMs: this.#datagramUptimeMs };
    }
    return this.#last;
  }

  #sample(uptimeMs: number): void {
    const datagrams = this.#countDatagrams();
    if (datagrams === undefined || datagrams !== this.#datagrams) this.#datagramUptimeMs = uptimeMs;
    this.#datagrams = datagrams;
    this.#sampledUptimeMs = uptimeMs;
  }
}
