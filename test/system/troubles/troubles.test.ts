/** The troubles that have a `roleInCi`. test/soak/troubles runs all troubles at all roles. */
import { describeTroubles } from "./suite.ts";

describeTroubles(1, "ci");
