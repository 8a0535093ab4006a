/** Unfit targets behind the simulated provider. */
import { describeUnfitTargets } from "../../../system/unfit/suite.ts";

describeUnfitTargets("soak", (kind) => kind === "cloud");
