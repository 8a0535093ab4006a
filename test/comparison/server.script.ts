/** Answers each line and datagram with its name. The line "port" opens a port for one connection, as passive FTP does. */
import { createSocket } from "node:dgram";
import { createServer, isIPv6, type Socket } from "node:net";
import { dataPorts } from "./layout.ts";

const [name = "", address = "", port = ""] = process.argv.slice(2);
const dataPortLifeMs = 5_000;
let opened = 0;

function openDataPort(session: Socket): void {
  const dataPort = dataPorts[name === "a" ? "a" : "b"] + (opened++ % dataPorts.count);
  const listener = createServer((socket) => {
    serve(socket);
    listener.close();
  }).listen(dataPort, () => session.write(`${dataPort}\n`));
  setTimeout(() => listener.close(), dataPortLifeMs);
}

function serve(socket: Socket): void {
  socket.on("error", () => socket.destroy());
  socket.on("data", (line) => (line.includes("port") ? openDataPort(socket) : socket.write(`${name}\n`)));
}

const udp = createSocket(isIPv6(address) ? "udp6" : "udp4");
// A host without a route to the client can't send. The client notices that.
udp.on("message", (_, from) => udp.send(name, from.port, from.address, () => undefined));
udp.bind(Number(port), address, () => createServer(serve).listen(Number(port), isIPv6(address) ? "::" : "0.0.0.0"));
