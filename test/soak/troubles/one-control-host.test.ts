/** Every trouble at every role. */
import { describeTroubles } from "../../system/troubles/suite.ts";

describeTroubles(1, "soak");
