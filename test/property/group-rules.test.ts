/** Renders the tables of hosts with several addresses in varied states, and checks what every renderer must keep to. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { familyOf, type IpAddress, ipAddressToBytes } from "../../src/core/flow/address.ts";
import { type AgentState, servedAtPeer } from "../../src/core/node/state.ts";
import { RuleScope } from "../../src/host/dataplane/agent/rule-scope.ts";
import { channelDeviceName } from "../../src/host/dataplane/nft/names.ts";
import type { TableContent } from "../../src/host/dataplane/nft/table-update.ts";
import { scopeOf } from "../support/agent-rules.ts";
import { anyBusyHost, tablesOf } from "../support/busy-hosts.ts";

const runs = { numRuns: 100 };
/** Only tracked packets get their source back, so that rule always reaches its verdict. */
const endsChain = /^((ip6? saddr set ct original ip6? saddr )?accept|drop|goto \w+)$/;

/** The chains that the text of a rule or a verdict leads to. */
function targetsOf(text: string, verbs = "goto|jump"): string[] {
  return Array.from(text.matchAll(new RegExp(`\\b(?:${verbs}) (\\w+)`, "g")), ([, name = ""]) => name);
}

function verdictsOf({ elements }: TableContent): string[] {
  const maps = [...(elements ?? [])].filter(([name]) => name.startsWith("by_"));
  return [...new Set(maps.flatMap(([, map]) => [...map.values()].map(String)))];
}

function asNumber(address: IpAddress): string {
  const bytes = ipAddressToBytes(address).subarray(familyOf(address) === 4 ? 12 : 0);
  return `0x${Buffer.from(bytes).toString("hex")}`;
}

/** The words that only one address or link of the state has. */
function constantsOf({ addresses, links }: AgentState): Set<string> {
  const own = [
    ...addresses.map((one) => one.private),
    ...links.flatMap((link) => [link.localPrivate, servedAtPeer(link)]),
  ];
  return new Set([...own, ...own.map(asNumber), ...links.map(channelDeviceName)]);
}

describe("the tables of a host with several addresses", () => {
  test("name only chains and sets that they have, and have each chain once", async () => {
    await fc.assert(
      fc.property(anyBusyHost, ({ state, host }) => {
        for (const table of tablesOf(scopeOf(state, host)).values()) {
          const chains = new Set(table.chains.map(({ name }) => name));
          expect(table.chains.map(({ name }) => name)).toEqual([...chains]);
          const text = [...table.chains.flatMap(({ rules }) => rules), ...verdictsOf(table)].join("\n");
          const sets = Array.from(text.matchAll(/@(\w+)\b(?!,\d)/g), ([, name = ""]) => name);
          expect(text.match(/.*undefined.*/g)).toBeNull();
          expect(targetsOf(text).filter((name) => !chains.has(name))).toEqual([]);
          expect([...sets, ...(table.elements?.keys() ?? [])].filter((name) => !table.sets.has(name))).toEqual([]);
        }
      }),
      runs,
    );
  });

  test("end each chain with a verdict if a look-up's `goto` reaches it, and lead from no look-up to another (D46)", async () => {
    await fc.assert(
      fc.property(anyBusyHost, ({ state, host }) => {
        for (const table of tablesOf(scopeOf(state, host)).values()) {
          const rulesOf = new Map(table.chains.map(({ name, rules }) => [name, rules]));
          const reached = new Set(verdictsOf(table).flatMap((verdict) => targetsOf(verdict)));
          // The iteration includes the chains that it adds.
          for (const name of reached)
            for (const target of targetsOf(rulesOf.get(name)?.join("\n") ?? "")) reached.add(target);
          const rules = [...reached].flatMap((name) => rulesOf.get(name) ?? []);
          const isOpen = (name: string): boolean =>
            !endsChain.test(rulesOf.get(name)?.at(-1) ?? "") ||
            (rulesOf.get(name) ?? []).some((rule) => /\breturn$/.test(rule));
          expect([...new Set(targetsOf(rules.join("\n"), "goto"))].filter(isOpen)).toEqual([]);
          expect(rules.filter((rule) => rule.includes("vmap @"))).toEqual([]);
        }
      }),
      runs,
    );
  });

  test("have no address or device of a member in a group's chains", async () => {
    await fc.assert(
      fc.property(anyBusyHost, ({ state, host }) => {
        const constants = constantsOf(state);
        const chains = [...tablesOf(scopeOf(state, host)).values()].flatMap((table) => table.chains);
        const rules = chains.flatMap(({ name, rules }) =>
          /_g\d+/.test(name) ? rules.map((rule) => `${name}: ${rule}`) : [],
        );
        expect(rules.filter((rule) => rule.split(/[ ,"[\]]+/).some((word) => constants.has(word)))).toEqual([]);
      }),
      runs,
    );
  });

  test("have the same chains of a group, whichever member is its first", async () => {
    await fc.assert(
      fc.property(anyBusyHost, ({ state, host }) => {
        const scope = scopeOf(state, host);
        const chainsOf = (first: RuleScope): unknown =>
          new Map(
            [...tablesOf(first)].flatMap(([table, { chains }]) =>
              chains.flatMap(({ name, rules }) => (/_g\d+/.test(name) ? [[`${table} ${name}`, rules] as const] : [])),
            ),
          );
        expect(chainsOf(reversed(scope))).toEqual(chainsOf(scope));
      }),
      runs,
    );
  });
});

/** The same groups and pools, with the addresses in the opposite order. The links of one address keep theirs. */
function reversed({ state, host, grouping }: RuleScope): RuleScope {
  const addresses = state.addresses.toReversed();
  const links = [...Map.groupBy(state.links, ({ localPrivate }) => localPrivate).values()].reverse().flat();
  const groups = grouping.groups.map((group) => ({ ...group, members: group.members.toReversed() }));
  return new RuleScope({ ...state, addresses, links }, host, { ...grouping, groups });
}
