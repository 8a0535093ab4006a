/** Runs packets through random rules: listed for each address, and with look-ups. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { type Compiled, compileHooks, listed, type Rule } from "../../src/host/dataplane/nft/hook-chains.ts";

type Packet = Readonly<Record<string, string>>;

/** Returns the counters that the packet has passed, and its fate. */
function run({ chains, elements }: Compiled, packet: Packet): string[] {
  const trace: string[] = [];
  const decide = (verdict: string): string | undefined => {
    const [kind, target = ""] = verdict.split(" ");
    if (kind === "jump") return enter(target);
    return kind === "goto" ? (enter(target) ?? "return") : kind;
  };
  const step = (rule: string): string | undefined => {
    const parts =
      /(ip [sd]addr|meta l4proto) (?:vmap @(\w+)|@(\w+)|\{ (.*?) \}|(\S+))|counter name (\w+)|((?:jump|goto) \w+|accept|drop)/g;
    for (const [, field = "", map, set, list, single, counter, verdict] of rule.matchAll(parts)) {
      const value = packet[field] ?? "";
      if (set !== undefined && !elements.get(set)?.has(value)) return undefined;
      if ((list ?? single)?.split(", ").includes(value) === false) return undefined;
      if (counter !== undefined) trace.push(counter);
      const next = verdict ?? elements.get(map ?? "")?.get(value);
      if (next !== undefined) return decide(next);
    }
    return undefined;
  };
  const enter = (name: string): string | undefined => {
    for (const rule of chains.find((chain) => chain.name === name)?.rules ?? expect.fail(`no chain ${name}`)) {
      const fate = step(rule);
      if (fate !== undefined) return fate === "return" ? undefined : fate;
    }
    return undefined;
  };
  const fate = enter("hook") ?? "accept";
  return [...trace, fate];
}

const addresses = ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"];
const anyCondition = fc.constantFrom("", "meta l4proto tcp");
const anyRule = fc
  .tuple(
    anyCondition,
    fc.constantFrom("", "counter name a", "counter name b"),
    fc.constantFrom("", "", "accept", "drop", "goto closed_end", "jump open_end"),
  )
  .map((parts) => parts.filter(Boolean).join(" ") || "counter name c");
const anySection = fc.record({
  field: fc.constantFrom("ip daddr", "ip saddr"),
  condition: anyCondition,
  rulesOfCases: fc.array(fc.array(anyRule, { minLength: 1, maxLength: 4 }), { minLength: 1, maxLength: 3 }),
  /** Some addresses have no case. */
  caseOfAddresses: fc.array(fc.nat(3), { minLength: addresses.length, maxLength: addresses.length }),
  isSet: fc.boolean(),
});
const anyPacket = fc.record({
  "ip daddr": fc.constantFrom(...addresses),
  "ip saddr": fc.constantFrom(...addresses),
  "meta l4proto": fc.constantFrom("tcp", "udp"),
});

function tableOf(rules: readonly Rule[], usesMaps: boolean): Compiled {
  const chains = [
    { name: "hook", rules: [...rules, "counter name last"] },
    { name: "open_end", rules: ["counter name open_end"] },
    { name: "closed_end", rules: ["counter name closed_end", "accept"] },
  ];
  return compileHooks(chains, usesMaps);
}

test("a packet meets the same rules in the same order as if each address had its own (D46)", async () => {
  await fc.assert(
    fc.property(fc.array(anySection, { minLength: 1, maxLength: 3 }), anyPacket, (sections, packet) => {
      const flat: string[] = [];
      const looked = sections.flatMap(({ field, condition, rulesOfCases, caseOfAddresses, isSet }, at): Rule[] => {
        const cases = rulesOfCases
          .map((rules, index) => ({
            name: `s${at}_${index}`,
            values: addresses.filter((_, address) => caseOfAddresses[address] === index),
            rules,
          }))
          .filter(({ values }) => values.length > 0);
        const matching = (value: string, rules: readonly string[]): string[] =>
          rules.map((rule) => `${condition} ${field} ${value} ${rule}`);
        flat.push(...cases.flatMap(({ values, rules }) => values.flatMap((value) => matching(value, rules))));
        if (!isSet) return [{ name: `s${at}`, field, type: "ipv4_addr", condition, cases }];
        return cases.flatMap(({ name, values, rules }) =>
          listed(name, "ipv4_addr", values, (set) => matching(set, rules)),
        );
      });
      const wanted = run(tableOf(flat, false), packet);
      expect(run(tableOf(looked, true), packet)).toEqual(wanted);
      expect(run(tableOf(looked, false), packet)).toEqual(wanted);
    }),
    { numRuns: 1_500 },
  );
});
