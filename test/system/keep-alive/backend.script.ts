/** The server behind a proxy. It answers with its argument. A download goes on until somebody asks for /finish. */
import { createServer, type ServerResponse } from "node:http";
import { downloadLine, ports } from "./protocol.ts";

const [name = ""] = process.argv.slice(2);
const downloads = new Map<ServerResponse, number>();

setInterval(() => {
  for (const [response, lines] of downloads) {
    response.write(downloadLine(lines));
    downloads.set(response, lines + 1);
  }
}, 100);

createServer({ keepAliveTimeout: 0 }, ({ url }, response) => {
  response.setHeader("x-host", name);
  if (url === "/download") return void downloads.set(response, 0);
  if (url === "/finish") {
    for (const download of downloads.keys()) download.end();
    downloads.clear();
  }
  response.end(name);
}).listen(ports.backend, "127.0.0.1");
