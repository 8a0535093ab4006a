import { expect, test } from "vitest";
import { splitLongChain } from "../../../../src/host/dataplane/nft/long-chains.ts";
import { objectsOf, renderUpdate } from "../../../../src/host/dataplane/nft/table-update.ts";

const accepting = (count: number) => Array.from({ length: count }, (_, port) => `tcp dport ${port} accept`);
const split = (rules: readonly string[]) => splitLongChain({ name: "input", rules });

test("a short chain stays whole", () => {
  expect(split(accepting(128))).toEqual([{ name: "input", rules: accepting(128) }]);
});

test("sections keep the order, also of repeated rules, and have no verdict that ends the chain", () => {
  const endings = ["udp dport 1 goto other", "udp dport 2 return", "ip daddr vmap @ways"];
  const rules = endings.flatMap((ending) => [...accepting(200), ending]);
  const [chain, ...sections] = split(rules);
  const inlined = chain?.rules.flatMap((rule) => sections.find(({ name }) => rule === `jump ${name}`)?.rules ?? rule);
  expect(inlined).toEqual(rules);
  expect(sections.length).toBeGreaterThan(1);
  expect(chain?.rules).toEqual(expect.arrayContaining(endings));
});

test("a further rule among 3,000 rewrites less than a tenth of them", () => {
  const contentOf = (rules: readonly string[]) => ({ chains: split(rules), sets: new Map(), counters: [] });
  const before = accepting(3_000);
  const update = renderUpdate("inet t", contentOf(before.toSpliced(9, 0, "drop")), objectsOf(contentOf(before)));
  expect(update).toMatch(/ drop$/m);
  expect(update.split("\n").length).toBeLessThan(300);
});
