/** The console's HTTP server: the page's files for everybody, and calls and event streams for those with the token. */
import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import type { Clock } from "../../../src/runtime/clock.ts";
import type { Board } from "../board.ts";
import { type Fault, plainText } from "../model/tables.ts";
import type { Call, Source } from "../source.ts";
import { foreignFault, presents, securityHeaders } from "./admission.ts";
import type { PageFiles } from "./page-files.ts";

export interface ServerOptions {
  readonly source: Source;
  readonly clock: Clock;
  readonly board: Board;
  readonly files: PageFiles;
  readonly token: string;
  /** Can be exchanged for the token once. */
  readonly ticket: string | undefined;
  readonly hostNames: readonly string[];
  readonly isReadOnly: boolean;
  faultOf(error: unknown): Fault;
}

const connectionsMax = 512;
const bodyBytesMax = 262_144;
/** A page that has not read this much is disconnected. It connects again, and gets everything anew. */
const unsentBytesMax = 32 * 1_048_576;
/** A page takes a longer silence for a lost connection. */
const keepAliveMs = 2_000;

export class ConsoleServer implements Disposable {
  readonly #options: ServerOptions;
  readonly #server: Server;
  #ticket: string | undefined;

  constructor(options: ServerOptions) {
    this.#options = options;
    this.#ticket = options.ticket;
    this.#server = createServer((request, response) => {
      this.#answer(request, response).catch((error: unknown) => {
        if (response.headersSent) response.destroy();
        else refuse(response, 422, options.faultOf(error));
      });
    });
    this.#server.maxConnections = connectionsMax;
  }

  /** Returns the port. */
  async listen(host: string, port: number): Promise<number> {
    await once(this.#server.listen(port, host), "listening");
    return (this.#server.address() as AddressInfo).port;
  }

  [Symbol.dispose](): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { source, board, token, hostNames } = this.#options;
    for (const [name, value] of Object.entries(securityHeaders)) response.setHeader(name, value);
    const foreign = foreignFault(request.headers, hostNames);
    if (foreign !== undefined) return refuse(response, 403, { message: foreign });
    if (Number(request.headers["content-length"]) > bodyBytesMax) return refuseOversized(response);
    const [path = ""] = (request.url ?? "").split("?");
    const route = `${request.method} ${path}`;
    if (request.method === "GET" && !path.startsWith("/api/")) return this.#sendFile(path, request, response);
    if (route === "POST /api/token" && this.#ticket !== undefined && presents(request.headers, this.#ticket)) {
      this.#ticket = undefined;
      return sendJson(response, 200, { token });
    }
    if (!presents(request.headers, token))
      return refuse(response, 401, {
        message: "the token is missing or wrong",
        next: "use the URL that baton printed",
      });
    const closed = new AbortController();
    response.once("close", () => closed.abort());
    const { signal } = closed;
    const [, id] = /^GET \/api\/remaps\/([\w-]{1,128})$/.exec(route) ?? [];
    const [, name = ""] = /^POST \/api\/calls\/(\w+)$/.exec(route) ?? [];
    const call = source.calls.get(name);
    if (route === "GET /api/events") {
      const following = board.follow(this.#openStream(response));
      response.once("close", () => following[Symbol.dispose]());
    } else if (id !== undefined && source.watchRemap !== undefined) {
      const send = this.#openStream(response);
      await source.watchRemap(id, (event) => send(JSON.stringify(event)), signal);
    } else if (call !== undefined) await this.#call(call, request, response, signal);
    else refuse(response, 404, { message: "the console has no such call" });
  }

  /** Every path without a file is a view of the page. */
  #sendFile(path: string, request: IncomingMessage, response: ServerResponse): void {
    const { files } = this.#options;
    const { type, content, gzipped } = files.byPath.get(path) ?? files.index;
    const isGzipped = /\bgzip\b/.test(request.headers["accept-encoding"] ?? "");
    response.writeHead(200, { "content-type": type, ...(isGzipped && { "content-encoding": "gzip" }) });
    response.end(isGzipped ? gzipped : content);
  }

  async #call(call: Call, request: IncomingMessage, response: ServerResponse, signal: AbortSignal): Promise<void> {
    const { isReadOnly } = this.#options;
    if (call.kind === "change" && isReadOnly) return refuse(response, 403, { message: "this console is read-only" });
    const body = await readBody(request);
    if (body === undefined) return refuseOversized(response);
    const input = call.input.safeParse(jsonOf(body));
    if (!input.success) return refuse(response, 400, { message: "the request is not valid for this call" });
    sendJson(response, 200, await call.run(input.data, signal));
  }

  /** Begins a stream of server-sent events. Returns the function that sends one. */
  #openStream(response: ServerResponse): (json: string) => void {
    response.writeHead(200, { "content-type": "text/event-stream" }).flushHeaders();
    const write = (text: string): void => {
      if (response.writableLength > unsentBytesMax) response.destroy();
      else response.write(text);
    };
    const timer = this.#options.clock.every(keepAliveMs, () => write(":\n\n"));
    response.once("close", () => timer[Symbol.dispose]());
    return (json) => write(`data: ${json}\n\n`);
  }
}

/** Undefined as soon as the body is too long. */
async function readBody(request: IncomingMessage): Promise<Buffer | undefined> {
  const parts: Buffer[] = [];
  let bytes = 0;
  for await (const part of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    bytes += part.length;
    if (bytes > bodyBytesMax) return undefined;
    parts.push(part);
  }
  return Buffer.concat(parts);
}

function jsonOf(body: Buffer): unknown {
  try {
    return JSON.parse(body.toString());
  } catch {
    return undefined;
  }
}

/** On a connection that stays open, Node.js would read the rest of the body. */
function refuseOversized(response: ServerResponse): void {
  response.setHeader("connection", "close");
  refuse(response, 413, { message: `the request is larger than the limit of ${bodyBytesMax / 1_024} KiB` });
}

function refuse(response: ServerResponse, status: number, fault: Fault): void {
  sendJson(response, status, fault);
}

function sendJson(response: ServerResponse, status: number, value: unknown): void {
  response.writeHead(status, { "content-type": "application/json" }).end(plainText(value));
}
