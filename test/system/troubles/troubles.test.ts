/** One row of each trouble. test/soak/troubles has all rows. */
import { describeTroubles } from "./suite.ts";

describeTroubles(1, "ci");
