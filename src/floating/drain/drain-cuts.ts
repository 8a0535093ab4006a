/** Chooses what the drain of one floating address cuts, in the same way as a remap's drain. */
import type { IpAddress } from "../../core/flow/address.ts";
import { flowKeyText } from "../../core/flow/flow.ts";
import type { Orders } from "../../host/connections/cut-choice.ts";
import { PartialCuts } from "../../host/connections/partial-cuts.ts";
import { entryTimeouts } from "../../host/kernel/conntrack/conntrack.ts";
import { listTcpActivity } from "../../host/kernel/sockets/tcp-activity.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Census, Connections } from "../census.ts";
import { flowsOf, udpKey } from "./flows.ts";

export class DrainCuts {
  readonly #address: IpAddress;
  readonly #partial: PartialCuts;
  readonly #counted = new Set<string>();

  constructor(address: IpAddress, { diag }: Census, clock: Clock) {
    this.#address = address;
    this.#partial = new PartialCuts({
      silences: (own) => listTcpActivity(diag, own),
      timeouts: { entryTimeouts },
      clock,
    });
  }

  choose({ sockets, translated, udp }: Connections, orders: Orders): Connections {
    const ordered = { ...orders, private: this.#address };
    const flows = new Map(udp.map((flow) => [udpKey(flow), flow]));
    return {
      sockets: this.#partial.sockets(sockets, ordered),
      translated: this.#partial.translated(translated, ordered),
      udp: this.#partial.datagrams([...flows.keys()], ordered).flatMap((key) => flows.get(key) ?? []),
    };
  }

  /** How many of these are cut for the first time. A UDP flow is listed again if its server still sends. */
  countNew(chosen: Connections): number {
    const before = this.#counted.size;
    for (const { key } of flowsOf(this.#address, chosen)) this.#counted.add(flowKeyText(key));
    return this.#counted.size - before;
  }
}
