/** Publishes a cluster event and writes a log line when a stall of a drain begins, changes its place, or ends. */

import type { ClusterMessage } from "../../cluster/bus/messages.ts";
import type { Outbox } from "../../cluster/bus/outbox.ts";
import type { Remap } from "../../core/api/remap.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";

export class StallEvents {
  readonly #outbox: Pick<Outbox, "push">;
  readonly #clock: Pick<Clock, "nowMs">;
  readonly #log: Logger;
  /** The announced place of each stalled remap, by its id. */
  readonly #places = new Map<string, string>();

  constructor(outbox: Pick<Outbox, "push">, clock: Pick<Clock, "nowMs">, log: Logger) {
    this.#outbox = outbox;
    this.#clock = clock;
    this.#log = log;
  }

  changed({ id, address, source, target, stall }: Remap): void {
    if (stall?.place === this.#places.get(id)) return;
    const about = { at: new Date(this.#clock.nowMs()).toISOString(), remap: id, address, source, target };
    if (stall === undefined) {
      this.#places.delete(id);
      this.#log.info({ remap: id, address }, "the stall of old connections has ended");
      this.#publish({ event: "remap-stall-ended", ...about });
    } else {
      this.#places.set(id, stall.place);
      this.#log.error({ remap: id, address, place: stall.place }, `old connections don't work: ${stall.message}`);
      this.#publish({ event: "remap-stalled", ...about, ...stall });
    }
  }

  /** The next leader judges anew. */
  endTerm(): void {
    this.#places.clear();
  }

  #publish(message: Extract<ClusterMessage, { remap: string }>): void {
    const { event, remap, at } = message;
    const subject = `baton.cluster.${event}`;
    const text = JSON.stringify(message);
    this.#outbox.push({ subject, text, id: `${event} ${remap} ${at}`, stable: false });
  }
}
