/** Deletes the tracking entries of an address for TCP, or else for UDP, in the namespace in which it runs. */
import { parseIpAddress } from "../../src/core/flow/address.ts";
import { deleteConntrack, dumpConntrack, openConntrack } from "../../src/host/kernel/conntrack/conntrack.ts";

const localAddress = parseIpAddress(process.argv[2] ?? "");
if (localAddress === undefined) throw new Error("usage: forget-connections.ts ADDRESS [udp]");
using netlink = openConntrack();
const records = [...dumpConntrack(netlink, { protocol: process.argv[3] === "udp" ? "udp" : "tcp", localAddress })];
const forgotten = records.filter((record) => deleteConntrack(netlink, record) === "done").length;
process.stdout.write(`${JSON.stringify({ forgotten })}\n`);
