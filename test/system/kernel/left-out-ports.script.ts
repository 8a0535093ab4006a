/** Loads the rules for many floating addresses, and counts the connections that the matches for left-out ports select. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { addressFamilies } from "../../../src/core/flow/address.ts";
import { floatingTable } from "../../../src/host/dataplane/floating/layout.ts";
import { leftOut } from "../../../src/host/dataplane/floating/ports.ts";
import { floatingRules } from "../../../src/host/dataplane/floating/ruleset.ts";
import { familyWords } from "../../../src/host/dataplane/nft/rule-family.ts";
import { noObjects, renderUpdate } from "../../../src/host/dataplane/nft/table-update.ts";
import { Nftables } from "../../../src/host/kernel/nftables/nftables.ts";
import { layoutOfMany } from "../../support/floating-layouts.ts";

const [count = 0, lists = 1] = process.argv.slice(2).map(Number);
const portOf = (index: number): number => 7000 + (index % lists);
const nftables = new Nftables();
execFileSync("ip", ["route", "add", "local", "10.0.9.0/24", "dev", "lo"]);
execFileSync("ip", ["route", "add", "local", "2001:db8:9::/64", "dev", "lo"]);
const results: number[][] = [];
for (const family of addressFamilies) {
  const layout = layoutOfMany(family, count, portOf);
  nftables.apply(renderUpdate(floatingTable(family), floatingRules(layout, family), noObjects));
  nftables.apply("flush ruleset");
  const { ip, daddr } = familyWords[family];
  const rules = leftOut(layout.addresses, daddr, "dport", ["tcp"]).map(
    (match) => `${match} tcp flags syn counter name n;`,
  );
  nftables.apply(`table ${ip} t { counter n {}; chain c { type filter hook output priority 0; ${rules.join(" ")} }; }`);
  const selected = async (offset: number): Promise<number> => {
    for (const [index, { address }] of layout.addresses.entries())
      await once(connect(portOf(index) + offset, address), "error");
    // A context of the library would repeat the value that it has cached.
    const listing = execFileSync("nft", [`reset counter ${ip} t n`], { encoding: "utf8" });
    return Number(/packets (\d+)/.exec(listing)?.[1]);
  };
  results.push([await selected(-1), await selected(0), await selected(1)]);
}
process.stdout.write(JSON.stringify(results), () => process.exit(0));
