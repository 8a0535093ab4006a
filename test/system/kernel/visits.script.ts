/** Prints the events of each noted visit, and the served visits that the kernel's tables show. Argument: the address family. */
import { listServedVisits, readVisits } from "../../../src/host/connections/visits.ts";
import { openConntrack } from "../../../src/host/kernel/conntrack/conntrack.ts";

using netfilter = openConntrack();
const noted = readVisits(
  netfilter,
  { table: "inet visits", family: process.argv[2] === "4" ? 4 : 6 },
  { monotonicMs: () => 0 },
);
const events = Object.fromEntries(noted.map(({ port, atMs }) => [port, Object.keys(atMs).join(" ")]));
const ends = [...new Set(noted.map(({ address, client }) => `${client} ${address}`))];
process.stdout.write(JSON.stringify({ events, ends, served: listServedVisits(noted.map(({ port }) => port)) }));
