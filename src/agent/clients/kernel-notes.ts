/** Reads what the rules of src/host/dataplane/agent/client-rules.ts have noted. */
import type { NotedVisit } from "../../core/clients/visits.ts";
import type { AddressFamily } from "../../core/flow/address.ts";
import { type Port, parsePort } from "../../core/flow/port.ts";
import type { ClientNotes } from "../../core/node/client-notes.ts";
import type { ClientWatch } from "../../core/node/clients.ts";
import { type At, readVisits } from "../../host/connections/visits.ts";
import { type ClientSet, clientSetName, reachedCounter } from "../../host/dataplane/agent/client-rules.ts";
import { portOfElement } from "../../host/dataplane/agent/untracked-ports.ts";
import { tableName } from "../../host/dataplane/nft/names.ts";
import { viewOf } from "../../host/kernel/netlink/attributes.ts";
import { NetlinkSocket, netlinkFamily } from "../../host/kernel/netlink/netlink.ts";
import { readCounters } from "../../host/kernel/nftables/nft-objects.ts";
import { streamSetElements } from "../../host/kernel/nftables/set-elements.ts";
import type { Clock } from "../../runtime/clock.ts";

/** A part of a key that consists of several has this size. */
const keyPartBytes = 4;

export class KernelNotes implements Disposable {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #netfilter = new NetlinkSocket(netlinkFamily.netfilter);

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** The notes of each watch, in the same order. @throws KernelError ENOENT if another program has removed the rules */
  read(watches: readonly ClientWatch[]): ClientNotes[] {
    const counters = readCounters(this.#netfilter, tableName);
    return watches.map((watch) => {
      // Questions and refusals are read first, so that no answer to them is missed.
      const asked = this.#times("asked", watch, portOfElement);
      const refused = new Map([
        ...this.#times("refused", watch, portOfElement),
        ...this.#times("unreachable", watch, (key) => parsePort(`udp/${viewOf(key).getUint16(0)}`)),
      ]);
      const answered = this.#times("answered", watch, portOfElement);
      const ownPort = (key: Uint8Array) => parsePort(`tcp/${viewOf(key).getUint16(key.length - keyPartBytes)}`);
      const pending = new Set(this.#times("pending", watch, ownPort).keys());
      const served = this.#times("served", watch, portOfElement);
      const reached = (counters.get(reachedCounter(watch))?.packets ?? 0n) > 0n;
      return { reached, asked, refused, answered, pending, served };
    });
  }

  visits(family: AddressFamily): At<NotedVisit>[] {
    return readVisits(this.#netfilter, { table: tableName, family }, this.#clock);
  }

  [Symbol.dispose](): void {
    this.#netfilter[Symbol.dispose]();
  }

  #times(kind: ClientSet, watch: ClientWatch, portOf: (key: Uint8Array) => Port | undefined): Map<Port, number> {
    const elements = [...streamSetElements(this.#netfilter, tableName, clientSetName(kind, watch))];
    const nowMs = this.#clock.monotonicMs();
    return new Map(
      elements.flatMap(({ key, ageMs }) => {
        const port = portOf(key);
        return port === undefined ? [] : [[port, nowMs - ageMs] as const];
      }),
    );
  }
}
