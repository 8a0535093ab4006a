/** Shows a certificate at the port for routes, and prints whether the server greets. Arguments: host, certificate, key. */
import { readFileSync } from "node:fs";
import { connect } from "node:tls";

const [host = "", certificate = "", key = ""] = process.argv.slice(2);
const own = { cert: readFileSync(certificate), key: readFileSync(key) };
// The test is about the server's check, not the client's.
const socket = connect({ host, port: 6222, ...own, rejectUnauthorized: false });
const isGreeted = await new Promise<boolean>((resolve) => {
  socket.once("data", (data: Buffer) => resolve(data.toString().startsWith("INFO ")));
  socket.once("error", () => resolve(false));
  socket.once("close", () => resolve(false));
});
console.log(isGreeted ? "greeted" : "refused");
socket.destroy();
