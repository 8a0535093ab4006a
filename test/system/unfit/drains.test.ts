/** The cells of the table of drains that a row's `inCi` names. test/soak/drains has the others. */
import { describeDrains } from "./drain-suite.ts";

describeDrains("ci");
