/** The cells of the table of unfit targets that CI leaves out. */
import { describeUnfitTargets } from "../../system/unfit/suite.ts";

describeUnfitTargets("soak");
