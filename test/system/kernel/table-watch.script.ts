/** Changes tables as another program would, at chosen moments, and prints whether a watch reports a change. */
import { execFileSync } from "node:child_process";
import { Nftables } from "../../../src/host/kernel/nftables/nftables.ts";
import { TableWatch } from "../../../src/host/kernel/nftables/table-watch.ts";

using nftables = new Nftables();
using watch = new TableWatch(nftables, ["inet baton"]);

const removeRule = "flush chain inet baton c";
const changeOtherTable = "add table inet other; add chain inet other c; add rule inet other c accept";

function changedAfter(command: string): boolean {
  execFileSync("nft", [command]);
  return watch.hasChanged();
}

/** The other program runs `meanwhile` between the write and its acceptance. */
function restore(meanwhile = "list tables"): void {
  const outcome = watch.run(
    `add table inet baton\nadd chain inet baton c\n${removeRule}\nadd rule inet baton c accept`,
  );
  if (!outcome.ok) throw new Error(outcome.message);
  watch.rewritten();
  execFileSync("nft", [meanwhile]);
  watch.accept();
}

/** The number of checks that report no change after restoring; -1 if none reports one. */
function checksUntilChanged(meanwhile?: string, afterwards?: () => void): number {
  restore(meanwhile);
  afterwards?.();
  return Array.from({ length: 100 }, () => watch.hasChanged()).indexOf(true);
}

/** Before it has listed its table, a watch takes any transaction of another program for a change. */
function changedAfterOwnTransaction(): boolean {
  restore();
  using other = new TableWatch(nftables, []);
  watch.rewritten();
  other.run("add table inet own");
  return watch.hasChanged();
}

restore();
console.log(
  JSON.stringify({
    afterRemoval: changedAfter(removeRule),
    afterSecondRemovals: Array.from({ length: 5 }, () => checksUntilChanged(removeRule)),
    afterPart: checksUntilChanged(removeRule, () => watch.acceptPart()),
    afterRestoring: checksUntilChanged(),
    afterOtherTable: changedAfter(changeOtherTable),
    afterOwnTransaction: changedAfterOwnTransaction(),
  }),
);
