/** The cells of the table of drains in which each instance is a control host. */
import { describeDrains } from "../../system/unfit/drain-suite.ts";

describeDrains("soak", (kind) => kind === "control");
