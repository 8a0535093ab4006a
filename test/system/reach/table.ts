/** The table of reachability: whoever could not open a connection or a flow without baton can't with it. */
import type { Row } from "./compare.ts";
import { floatingRows } from "./floating.ts";
import { remapRows } from "./remaps.ts";
import { serviceRows } from "./services.ts";

export const rows: readonly Row[] = [...floatingRows, ...remapRows, ...serviceRows];
