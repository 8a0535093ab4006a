/** The kernel filters a large connection table itself. A connection that it left out would make a host look free. */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { expect, it } from "vitest";
import { Namespace } from "./namespace.ts";

/** Port 1 is plain, 2 to 4 are translated, 5 is marked, 6 stays in its handshake, and 7 has UDP. */
const rules = `table ip t {
  chain destination { type nat hook output priority -100; tcp dport { 2, 4 } dnat to 127.0.0.1:1; }
  chain source { type nat hook postrouting priority 100; meta l4proto tcp ct original proto-dst { 3, 4 } snat to 127.0.0.9; }
  chain input { type filter hook input priority 0; tcp dport 5 ct mark set 0x101; tcp dport 6 drop; }
}`;

it("a large connection table has the same notable entries as a small one", async () => {
  await using host = new Namespace("large-table");
  const run = (...command: string[]) =>
    execFileSync("ip", ["netns", "exec", host.name, ...command], { encoding: "utf8", timeout: 120_000 });
  run("nft", rules);
  const notable = { translated: [2, 3, 4], beyondSockets: [2, 3, 4, 5, 6, 7] };
  expect(JSON.parse(run(process.execPath, join(import.meta.dirname, "large-table.script.ts")))).toEqual([
    notable,
    notable,
  ]);
});
