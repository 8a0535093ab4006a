/** Refused, undone and healthy drains, in each way. test/soak/drains has the other cells. */
import { describeDrains } from "./drain-suite.ts";

describeDrains("ci");
