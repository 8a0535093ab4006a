/** Prints the other servers of its host. Its argument is an address that the drain moves. */
import { findOtherServers } from "../../../src/host/connections/other-servers.ts";

const found = await findOtherServers(({ local }) => local === process.argv[2], new AbortController().signal);
console.log(JSON.stringify(found));
