/**
 * Lists the flows of an address as clients do: it asks any holder of each of the address's shards by the newest layout,
 * and combines the answers. If these holders lack nothing, the list must contain every live flow, even while flows are
 * moving.
 */
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { type FlowKey, flowKeyText } from "../../../src/core/flow/flow.ts";
import { type Layout, layoutOf, shardsOf } from "../../../src/core/flow/layout.ts";
import type { Asked } from "./questions.ts";

const faultsMax = 10;

export interface ListingParts {
  readonly shards: number;
  readonly holderOf: (shard: number) => Asked | undefined;
}

export class Listings {
  readonly faults: string[] = [];
  /** Number of lists from complete holders while flows were moving. */
  whileMoving = 0;
  readonly #parts: ListingParts;

  constructor(parts: ListingParts) {
    this.#parts = parts;
  }

  tick(oracle: ReadonlyMap<string, FlowKey>, layouts: ReadonlyMap<IpAddress, Layout>): void {
    for (const address of layouts.keys()) this.#list(address, oracle, layoutOf(layouts, address));
  }

  #list(address: IpAddress, oracle: ReadonlyMap<string, FlowKey>, layout: Layout): void {
    const shards = new Set(shardsOf(address, layout, this.#parts.shards));
    const asked = [...shards].map((shard) => this.#parts.holderOf(shard));
    const tables = asked.flatMap((it) => (it?.isUpToDate === true ? [it.table] : []));
    if (tables.length < shards.size) return;
    if (layout.before !== undefined) this.whileMoving++;
    const listed = new Set(
      tables.flatMap((table) => [...table.flowsOf({ address })].flatMap((it) => (it ? [flowKeyText(it.key)] : []))),
    );
    for (const [text, key] of oracle)
      if (key.address === address && !listed.has(text) && this.faults.length < faultsMax)
        this.faults.push(`the live flow ${text} is missing from the list by layout ${JSON.stringify(layout)}`);
  }
}
