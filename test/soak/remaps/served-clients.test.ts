/** test/system/edges/served-clients.test.ts with IPv4. */
import { describeServedClients } from "../../system/edges/served-clients.ts";

describeServedClients("ipv4", "served-four");
