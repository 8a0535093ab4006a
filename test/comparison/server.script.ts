/**
 * Answers each line and datagram with its name. The line "port" opens a port for one connection, as passive FTP does.
 * The line "stream" makes it repeat its name.
 */
import { createSocket } from "node:dgram";
import { createServer, isIPv6, type Socket } from "node:net";
import { dataPorts } from "./layout.ts";

const [name = "", address = "", port = "", program] = process.argv.slice(2);
if (program !== undefined) process.title = program;
const streamEveryMs = 200;
const dataPortLifeMs = 5_000;
const lateMs = 20;
let opened = 0;

function openDataPort(session: Socket): void {
  const dataPort = dataPorts[name === "a" ? "a" : "b"] + (opened++ % dataPorts.count);
  const listener = createServer((socket) => {
    serve(socket);
    listener.close();
  }).listen(dataPort, () => session.write(`${dataPort}\n`));
  setTimeout(() => listener.close(), dataPortLifeMs);
}

function stream(socket: Socket): void {
  const timer = setInterval(() => socket.write(`${name}\n`), streamEveryMs);
  socket.once("close", () => clearInterval(timer));
}

function serve(socket: Socket): void {
  socket.on("error", () => socket.destroy());
  socket.on("data", (line) => {
    if (line.includes("port")) openDataPort(socket);
    else if (line.includes("stream")) stream(socket);
    else socket.write(`${name}\n`);
  });
}

const udp = createSocket(isIPv6(address) ? "udp6" : "udp4");
// A host without a route to the client can't send. The client notices that.
udp.on("message", (question, from) => {
  const answer = (): void => udp.send(name, from.port, from.address, () => undefined);
  if (question.includes("late")) setTimeout(answer, lateMs);
  else answer();
});
udp.bind(Number(port), address, () => createServer(serve).listen(Number(port), isIPv6(address) ? "::" : "0.0.0.0"));
