/** Follows the kernel's counts of the flows that moves have kept and lost. */
import type { IpAddress } from "../core/flow/address.ts";
import { type BalancedPort, portKey } from "../host/dataplane/balanced/layout.ts";
import { type Fate, fates, tallyOf } from "../host/dataplane/balanced/sets.ts";
import { protocolNumber } from "../host/kernel/conntrack/conntrack-row.ts";
import { viewOf } from "../host/kernel/netlink/attributes.ts";
import { addressFromRaw } from "../host/kernel/routing/rtnetlink.ts";
import type { BalancedTables } from "./tables.ts";

export interface Tally extends BalancedPort {
  readonly fate: Fate;
  readonly count: number;
}

/** After this many calls of `look`, counts are reported even if they still grow. */
const looksMax = 10;

export class Tallies {
  readonly #tables: BalancedTables;
  #counts = new Map<string, number>();
  #unreported: Tally[] = [];
  #looks = 0;
  /** The flows of each fate and address since this process began. */
  readonly totals: Readonly<Record<Fate, Map<IpAddress, number>>> = {
    kept: new Map(),
    "peer-dead": new Map(),
    "peer-filter": new Map(),
    "replies-lost": new Map(),
  };

  constructor(tables: BalancedTables) {
    this.#tables = tables;
    this.#growth();
  }

  /** Returns the growth of the counts once it has stopped, so that a move gives one report. */
  look(): Tally[] {
    const growth = this.#growth();
    for (const { fate, address, count } of growth)
      this.totals[fate].set(address, (this.totals[fate].get(address) ?? 0) + count);
    this.#unreported = this.#unreported.concat(growth);
    if (growth.length > 0 && ++this.#looks < looksMax) return [];
    this.#looks = 0;
    return this.#unreported.splice(0);
  }

  #growth(): Tally[] {
    const before = this.#counts;
    this.#counts = new Map();
    return fates.flatMap((fate) =>
      this.#tables.elements(tallyOf(fate)).flatMap(({ key, packets }) => {
        // Each field of a key takes a multiple of four bytes.
        const address = addressFromRaw(key.subarray(0, -8));
        const rest = viewOf(key.subarray(-8));
        if (address === undefined) return [];
        const protocol = rest.getUint8(0) === protocolNumber.udp ? "udp" : "tcp";
        const port: BalancedPort = { address, protocol, port: rest.getUint16(4) };
        const name = `${fate} ${portKey(port)}`;
        const known = before.get(name) ?? 0;
        this.#counts.set(name, packets);
        return packets === known ? [] : { ...port, fate, count: packets > known ? packets - known : packets };
      }),
    );
  }
}
