/** The cells of the table of drains that CI leaves out. Those of control hosts are in situations-control.test.ts. */
import { describeDrains } from "../../system/unfit/drain-suite.ts";

describeDrains("soak", (kind) => kind !== "control");
