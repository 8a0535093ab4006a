/** Runs packets through random rules, as they are and with look-ups. */
import fc from "fast-check";
import { expect, test } from "vitest";
import { type Compiled, each, onlyFor, withLookUps, withoutLookUps } from "../../src/host/dataplane/nft/hook-chains.ts";

/** Each field of a packet belongs to one group, or to none. `other` is a second value of the group. */
const fields = {
  "ip daddr": (group: number) => `10.0.0.${group}`,
  "ip saddr": (group: number) => `10.0.1.${group}`,
  "meta mark & 0xff": (group: number, other = false) => `0x${other ? "a" : "b"}${group}`,
} as const;
type Field = keyof typeof fields;
type Packet = Record<string, string>;

/** Returns the counters that the packet has passed, and its fate. */
function run({ chains, maps }: Compiled, packet: Packet): string[] {
  const trace: string[] = [];
  const decide = (verdict: string): string | undefined => {
    const [kind, target = ""] = verdict.split(" ");
    if (kind === "jump") return enter(target);
    return kind === "goto" ? (enter(target) ?? "return") : kind;
  };
  const step = (rule: string): string | undefined => {
    const parts =
      /(ip [sd]addr|meta mark & 0xff|meta l4proto) (?:== )?(?!vmap)(\S+)|(ip [sd]addr|meta mark & 0xff) vmap @(\w+)|counter name (\w+)|meta mark set (\w+)|((?:jump|goto) \w+|accept|drop)/g;
    for (const [, field, value, mapped, map, counter, mark, verdict] of rule.matchAll(parts)) {
      if (field !== undefined && packet[field] !== value) return undefined;
      if (counter !== undefined) trace.push(counter);
      if (mark !== undefined) packet["meta mark & 0xff"] = mark;
      const next = verdict ?? (mapped && maps.get(map ?? "")?.verdicts.get(packet[mapped] ?? ""));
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

const field = fc.constantFrom(...(Object.keys(fields) as Field[]));
const template = fc.record({
  field,
  other: fc.boolean(),
  onlyTcp: fc.boolean(),
  action: fc.constantFrom("count", "mark", ""),
  verdict: fc.constantFrom("", "", "accept", "drop", "goto open_end", "jump open_end"),
  /** The groups that lack this rule. */
  without: fc.subarray([0, 1, 2], { maxLength: 1 }),
});

test("a packet of one address meets the same rules in the same order (D46)", () => {
  const sections = fc.array(fc.array(template, { minLength: 1, maxLength: 5 }), { minLength: 1, maxLength: 3 });
  const own = fc.record({
    group: fc.nat(3),
    matching: fc.subarray(Object.keys(fields) as Field[]),
    other: fc.boolean(),
    isTcp: fc.boolean(),
  });
  fc.assert(
    fc.property(sections, own, (all, { group, matching, other, isTcp }) => {
      const rulesOf = (section: number, at: number): string[] =>
        (all[section] ?? []).flatMap((one, index) => {
          const key = `${one.field} ${one.field.startsWith("meta") ? "== " : ""}${fields[one.field](at, one.other)}`;
          const actions = {
            count: `counter name c${section}_${index}_${at}`,
            mark: `meta mark set ${fields["meta mark & 0xff"](at, !one.other)}`,
            "": "",
          };
          const parts = [one.onlyTcp ? "meta l4proto tcp" : "", key, actions[one.action], one.verdict];
          return one.without.includes(at) ? [] : parts.filter(Boolean).join(" ");
        });
      const groups = [0, 1, 2];
      const guarded = ["meta l4proto tcp counter name first", "meta l4proto tcp ip daddr 10.0.0.1 goto open_end"];
      const end = { name: "open_end", rules: ["counter name open_end"] };
      const flat = [
        ...all.flatMap((_, section) => groups.flatMap((at) => rulesOf(section, at))),
        ...guarded,
        "counter name last",
      ];
      const looked = [
        ...all.flatMap((_, section) => each(`s${section}`, groups, (at) => rulesOf(section, at))),
        ...onlyFor("guarded", "meta l4proto tcp", guarded),
        "counter name last",
      ];
      const packet = {
        "meta l4proto": isTcp ? "tcp" : "udp",
        ...Object.fromEntries(matching.map((name) => [name, fields[name](group, other)])),
      };
      const plain = { chains: [{ name: "hook", rules: flat }, end], maps: new Map() };
      expect(withoutLookUps([{ name: "hook", rules: looked }, end])).toEqual(plain);
      expect(run(withLookUps([{ name: "hook", rules: looked }, end]), { ...packet })).toEqual(
        run(plain, { ...packet }),
      );
    }),
    { numRuns: 1_500 },
  );
});
