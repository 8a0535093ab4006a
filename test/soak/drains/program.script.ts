/** Prints the program that has the connections at port 80 of an address. */
import { parseIpAddress } from "../../../src/core/flow/address.ts";
import { programAt } from "../../../src/host/connections/socket-programs.ts";
import { listTcpSockets, openSockDiag } from "../../../src/host/kernel/sockets/sock-diag.ts";

const address = parseIpAddress(process.argv[2] ?? "");
if (address === undefined) throw new Error("give an address");
using diag = openSockDiag();
const sockets = listTcpSockets(diag, { localAddress: address, states: ["ESTABLISHED"] }).filter(
  ({ localPort }) => localPort === 80,
);
console.log(programAt(sockets.map((socket) => ({ via: "socket", socket }))));
