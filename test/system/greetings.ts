/** Programs for `node -e` that show which host accepts a connection to a port. */

/** Sends a name to the first client that connects. */
export function greetOnce(port: number, name: string): string {
  return `const server = require("node:net").createServer((socket) => { socket.end("${name}"); server.close(); }).listen(${port});`;
}

/** Prints what the server sends, or why the last attempt to connect failed. */
export function readGreeting(address: string, port: number, attempts = 50): string {
  return `
const attempt = (left) => require("node:net").connect(${port}, "${address}")
  .on("data", (data) => console.log(String(data)))
  .on("error", ({ code }) => (left > 0 ? setTimeout(attempt, 100, left - 1) : console.log(code)));
attempt(${attempts});`;
}
