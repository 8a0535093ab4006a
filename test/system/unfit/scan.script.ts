/** Usage: ADDRESS. Scans the TCP and UDP ports up to 1,024 again and again, and prints a line after each batch of ports. */
import { createSocket } from "node:dgram";
import { connect } from "node:net";

const [host = ""] = process.argv.slice(2);
const lastPort = 1_024;
const batchPorts = 32;
const everyMs = 100;
const limitMs = 1_500;

const datagrams = createSocket("udp4");
let sent = 0;
setInterval(() => {
  for (let count = 0; count < batchPorts; count++) {
    const port = 1 + (sent++ % lastPort);
    const socket = connect({ host, port, timeout: limitMs });
    socket.on("connect", () => socket.resetAndDestroy()).on("timeout", () => socket.destroy());
    socket.on("error", () => undefined);
    datagrams.send("", port, host);
  }
  console.log(sent);
}, everyMs);
