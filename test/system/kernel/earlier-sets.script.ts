/** Changes a set of version 0.7.0 between its two copies, as its rules would, and prints the shared set. */
import { execFileSync } from "node:child_process";
import { EarlierSets } from "../../../src/agent/kernel/earlier-sets.ts";
import { Pools } from "../../../src/host/dataplane/nft/pools.ts";
import { noObjects, removalOf } from "../../../src/host/dataplane/nft/table-update.ts";
import { openConntrack } from "../../../src/host/kernel/conntrack/conntrack.ts";
import { ip } from "../../unit/host/dataplane/agent-states.ts";

const nft = (command: string): string => execFileSync("nft", [command], { encoding: "utf8" });
const flow = (port: number): string => `2001:db8::2 . ${port} . 80`;
const tuple = "ipv6_addr . inet_service . inet_service; flags dynamic,timeout";
const [earlier, shared] = ["inet baton half_5", "inet baton half_p1"];

nft(`table inet baton { set half_5 { type ${tuple}; }; set half_p1 { type ipv6_addr . ${tuple}; }; }`);
nft(`add element ${earlier} { ${[1, 2, 3, 4].map((port) => `${flow(port)} timeout 5m expires 50s`).join(", ")} }`);

using netfilter = openConntrack();
const update = {
  ...removalOf("inet baton", { ...noObjects, sets: ["half_5"] }),
  wanted: { ...noObjects, sets: ["half_p1"] },
};
const pools = new Pools().with([{ kind: "follow", own: ip("fd00::12"), id: 5 }]);
const sets = new EarlierSets(netfilter, [update], pools, console.log);
sets.copy();
nft(`delete element ${earlier} { ${flow(2)}, ${flow(3)} }`);
nft(`add element ${earlier} { ${flow(3)} timeout 5m, ${flow(5)} timeout 5m }`);
nft(`delete element ${shared} { fd00::12 . ${flow(4)} }`);
sets.copy();
console.log(nft(`list set ${shared}`));
