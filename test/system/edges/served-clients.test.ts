/** What baton says about a move on a LAN, compared with what a client meets. test/system/unfit and the soak use IPv4. */
import { describeServedClients } from "./served-clients.ts";

describeServedClients("ipv6", "served");
