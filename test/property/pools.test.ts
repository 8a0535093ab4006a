/** Lets addresses come, change their phases and go, and checks which sets and chains they share. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { AgentState } from "../../src/core/node/state.ts";
import type { AgentHost } from "../../src/host/dataplane/agent/agent-host.ts";
import { agentTable } from "../../src/host/dataplane/agent/agent-ruleset.ts";
import { groupingOf, noGrouping } from "../../src/host/dataplane/agent/groups.ts";
import { type Grouping, RuleScope } from "../../src/host/dataplane/agent/rule-scope.ts";
import { type Member, Pools } from "../../src/host/dataplane/nft/pools.ts";
import { drainState, forms, ownOf, sourcePhases, targetPhases } from "../support/drain-states.ts";
import { ip, host as plainHost } from "../unit/host/dataplane/agent-states.ts";

const anyMember: fc.Arbitrary<Member> = fc
  .record({
    kind: fc.constantFrom("follow" as const, "link" as const),
    own: fc.constantFrom(...["10.77.0.1", "10.77.0.2", "10.77.0.3", "fd77::1"].map(ip)),
    id: fc.integer({ min: 1, max: 4 }),
  })
  .map((member) => ({ ...member, peer: member.id === 4 ? "vm-c" : "vm-a" }));
const anyStep = fc.record({
  members: fc.uniqueArray(anyMember, { selector: ({ kind, id }) => `${kind} ${id}` }),
  restarts: fc.integer({ min: 0, max: 5 }).map((dice) => dice === 5),
});

describe("pools", () => {
  test("keep a member for as long as it stays, and never take an address twice (D6, D48)", async () => {
    await fc.assert(
      fc.property(fc.array(anyStep, { maxLength: 20 }), (steps) => {
        let pools = new Pools();
        /** The addresses that may have elements in the sets of each pool. */
        const written = new Map<number, Set<string>>();
        for (const { members, restarts } of steps) {
          const before = restarts ? new Pools(pools.all.map(({ open: _, ...pool }) => pool)) : pools;
          pools = before.with(members);
          for (const member of members) {
            const { number, kind } = pools.poolOf(member) ?? expect.fail("a member has no pool");
            const owns = written.get(number) ?? new Set();
            expect(kind).toBe(member.kind);
            if (before.poolOf(member) === undefined) expect(owns).not.toContain(member.own);
            else expect(number).toBe(before.poolOf(member)?.number);
            written.set(number, owns.add(member.own));
          }
          expect(pools.all.flatMap((pool) => [...pool.members])).toHaveLength(members.length);
          for (const number of written.keys())
            if (!pools.all.some((pool) => pool.number === number)) written.delete(number);
        }
      }),
    );
  });
});

const count = 5;
const anyPhases = fc.array(fc.constantFrom(...targetPhases, ...sourcePhases, "resting", "absent"), {
  minLength: count,
  maxLength: count,
});
/** Few different phases, so that addresses often share one. */
const anyHistory = fc
  .tuple(
    fc.constantFrom(...forms),
    anyPhases,
    fc.array(fc.array(fc.nat(2), { minLength: count, maxLength: count }), { minLength: 1, maxLength: 6 }),
  )
  .map(([form, phases, steps]) =>
    steps.map((step) =>
      drainState(
        form,
        step.map((at) => phases[at] ?? "absent"),
      ),
    ),
  );
const owns = Array.from({ length: count }, (_, index) => ownOf("behind gateways", index + 1));
const host: AgentHost = {
  ...plainHost,
  deviceOf: new Map([...plainHost.deviceOf, ...owns.map((own) => [own, "eth0"] as const)]),
};

function groupChains(state: AgentState, grouping: Grouping): Record<string, readonly string[]> {
  const { chains } = agentTable(new RuleScope(state, host, grouping));
  return Object.fromEntries(chains.filter(({ name }) => /_g\d/.test(name)).map(({ name, rules }) => [name, rules]));
}

describe("groups", () => {
  test("have each address once, and a number of their own that stays while their traits do (D47)", async () => {
    await fc.assert(
      fc.property(anyHistory, (history) => {
        let before = noGrouping;
        for (const state of history) {
          const grouping = groupingOf(state, host, before);
          const { groups } = grouping;
          const all = new Set([
            ...state.addresses.map((one) => one.private),
            ...state.links.map((one) => one.localPrivate),
          ]);
          expect(groups.flatMap(({ members }) => members).toSorted()).toEqual([...all].toSorted());
          expect(new Set(groups.map(({ number }) => number)).size).toBe(groups.length);
          for (const { traits, number } of groups) {
            const same = before.groups.find((earlier) => earlier.traits === traits);
            if (same !== undefined) expect(number).toBe(same.number);
          }
          expect(groupingOf(state, host, grouping).groups).toEqual(groups);
          before = grouping;
        }
      }),
    );
  });

  test("have the same chains, whichever member they are rendered from (D46)", async () => {
    await fc.assert(
      fc.property(anyHistory, (history) => {
        const grouping = history.reduce((before, state) => groupingOf(state, host, before), noGrouping);
        const state = history.at(-1) ?? expect.fail();
        const reversed = { ...state, addresses: state.addresses.toReversed(), links: state.links.toReversed() };
        const groups = grouping.groups.map((group) => ({ ...group, members: group.members.toReversed() }));
        expect(groupChains(reversed, { ...grouping, groups })).toEqual(groupChains(state, grouping));
      }),
    );
  });
});
