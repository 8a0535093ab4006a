/** Renders an agent's rules for a kernel that has none, and reads what one link or address has in the sets that nft lists. */
import { familyOf, type IpAddress } from "../../src/core/flow/address.ts";
import type { AgentState } from "../../src/core/node/state.ts";
import type { AgentHost } from "../../src/host/dataplane/agent/agent-host.ts";
import { agentTable } from "../../src/host/dataplane/agent/agent-ruleset.ts";
import { groupingOf } from "../../src/host/dataplane/agent/groups.ts";
import { RuleScope } from "../../src/host/dataplane/agent/rule-scope.ts";
import { membersSet, type PoolKind, tableName } from "../../src/host/dataplane/nft/names.ts";
import { type Place, Pools } from "../../src/host/dataplane/nft/pools.ts";
import { noObjects, renderUpdate } from "../../src/host/dataplane/nft/table-update.ts";

export function scopeOf(state: AgentState, host: AgentHost): RuleScope {
  return new RuleScope(state, host, groupingOf(state, host));
}

/** The commands that create the agent's main table. */
export function agentRuleset(state: AgentState, host: AgentHost): string {
  return renderUpdate(tableName, agentTable(scopeOf(state, host)), noObjects);
}

/** The sets in the output of `nft list sets` or `nft list ruleset`. The methods take the names of names.ts, such as `follow_5`. */
export class ListedSets {
  readonly #sets: readonly { readonly name: string; readonly elements: readonly string[] }[];
  readonly #pools: Pools;

  constructor(listing: string) {
    this.#sets = Array.from(
      listing.matchAll(/\bset (\w+) \{([^{}]*)(?:\{([^}]*)\})?/g),
      ([, name = "", , elements]) => ({
        name,
        elements: elements?.split(",").map((element) => element.trim()) ?? [],
      }),
    );
    this.#pools = new Pools(
      this.#sets.flatMap(({ name, elements }) => {
        const [, kind, number] = new RegExp(`^${membersSet.name}_(\\w+)_p(\\d+)$`).exec(name) ?? [];
        const members = new Map(
          elements.map((one) => one.split(" . ")).map(([own, id]) => [own as IpAddress, Number(id)]),
        );
        const [first] = members.keys();
        if (kind === undefined || first === undefined) return [];
        return { number: Number(number), kind: kind as PoolKind, family: familyOf(first), members };
      }),
    );
  }

  /** The ids of the host's links. */
  get links(): number[] {
    return this.#pools.all.filter(({ kind }) => kind === "link").flatMap(({ members }) => [...members.values()]);
  }

  /** The kernel's set, and the address with which the keys begin. */
  placeOf(name: string): Place {
    const place = this.#pools.placeOf(name);
    if (place === undefined) throw new Error(`the kernel has no set for ${name}`);
    return place;
  }

  /** Without the address, and with the times that nft shows. An element of several tables occurs once for each. */
  elementsOf(name: string): string[] {
    const { set, own } = this.placeOf(name);
    return this.#sets
      .flatMap((one) => (one.name === set ? one.elements : []))
      .filter((element) => element.startsWith(`${own} `))
      .map((element) => element.slice(own.length).replace(/^ (\. )?/, ""));
  }

  /** The sum of all listed tables. */
  packetsOf(counter: string): number {
    const counts = this.elementsOf(counter).map((element) => Number(/packets (\d+)/.exec(element)?.[1]));
    if (counts.length === 0) throw new Error(`the kernel has no counter ${counter}`);
    return counts.reduce((sum, packets) => sum + packets);
  }
}
