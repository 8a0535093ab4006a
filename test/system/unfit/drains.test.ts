/** Each situation of the table of drains in one way. test/soak/drains has the other cells. */
import { describeDrains } from "./drain-suite.ts";

describeDrains("ci");
