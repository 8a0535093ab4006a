/** One trouble each of the disk, the certificates, the clock, the network and a port. test/soak/troubles has all rows. */
import { describeTroubles } from "./suite.ts";

describeTroubles(1, "ci");
