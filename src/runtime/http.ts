/**
 * The parts of `node:http` that services use. An import of that module also loads its WebSocket client, which costs each
 * start about 50 ms.
 */
import type http from "node:http";

const builtIn = process.getBuiltinModule("node:http");

export const createServer: typeof http.createServer = builtIn.createServer;
export const get: typeof http.get = builtIn.get;
