/** Applies a complete listing to a flow table at once. */
import type { IpAddress } from "../../src/core/flow/address.ts";
import type { Flow } from "../../src/core/flow/flow.ts";
import type { FlowTable } from "../../src/core/flow/flow-table.ts";
import type { ObservedChange } from "../../src/core/flow/observe.ts";

export function reconciled(
  table: FlowTable,
  address: IpAddress,
  listing: Iterable<ObservedChange>,
  nowMs: number,
): { readonly events: readonly Flow[]; readonly refused: number } {
  using reconciliation = table.reconcile(address);
  for (const change of listing) reconciliation.note(change);
  const applied = [...reconciliation.finish(nowMs)];
  return {
    events: applied.flatMap((one) => (one.kind === "event" ? [one.flow] : [])),
    refused: applied.filter(({ kind }) => kind === "full").length,
  };
}
