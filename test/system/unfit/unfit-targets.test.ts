/** Each kind of unfit target once. test/soak/remaps/unfit-targets.test.ts has the other cells of the table. */
import { describeUnfitTargets } from "./suite.ts";

describeUnfitTargets("ci");
