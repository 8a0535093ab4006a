/** Unfit targets on a LAN and in a pair. test/soak/remaps has the other cells of the table. */
import { describeUnfitTargets } from "./suite.ts";

describeUnfitTargets("ci");
