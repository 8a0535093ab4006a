/** Each kind of unfit target once. test/soak/remaps has the other cells of the table. */
import { describeUnfitTargets } from "./suite.ts";

describeUnfitTargets("ci");
