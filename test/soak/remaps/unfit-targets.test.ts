/** The cells of the table of unfit targets that CI leaves out. Those of a provider are in alone/unfit-cloud.test.ts. */
import { describeUnfitTargets } from "../../system/unfit/suite.ts";

describeUnfitTargets("soak", (kind) => kind !== "cloud");
