/** The table of reachability: whoever could not open a connection or a flow without baton can't with it. */
import type { Network } from "./compare.ts";
import type { Firewall } from "./firewalls.ts";
import { floatingRows } from "./floating.ts";
import { serviceRows } from "./services.ts";

export interface Row {
  readonly name: string;
  /** The firewalls with which CI runs the row. The soak runs it with the others. */
  readonly inCi?: readonly Firewall[];
  build(): Promise<Network>;
}

export const rows: readonly Row[] = [...floatingRows, ...serviceRows];
