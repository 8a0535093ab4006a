/** The admin port of a service: metrics, liveness and readiness. */
import type { ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import type { Registry } from "prom-client";
import { createServer } from "./http.ts";
import { ListenFault } from "./listen-fault.ts";

export interface AdminOptions {
  /** Port 0 selects any free port. */
  readonly listen: { readonly host: string; readonly port: number };
  /** Reasons why the service is not ready. Empty if it is ready. */
  readonly ready: () => readonly string[];
  readonly registry: Registry;
}

export interface AdminServer extends AsyncDisposable {
  readonly port: number;
}

/** Clients that take longer to send a request are disconnected. */
const requestTimeoutMs = 5_000;

/** Rejects with a ServiceError if the port is not available. */
export async function serveAdmin(options: AdminOptions): Promise<AdminServer> {
  const server = createServer({ requestTimeout: requestTimeoutMs }, (request, response) => {
    answer(options, request.method ?? "", request.url ?? "", response).catch((error: unknown) => {
      send(response, 500, `${error instanceof Error ? error.message : String(error)}\n`);
    });
  });
  await new Promise<void>((resolve, reject) => {
    const { host, port } = options.listen;
    const fail = (error: Error): void => reject(new ListenFault("admin.listen", `${host}:${port}`, error));
    server.once("error", fail);
    server.listen(port, host, () => {
      server.off("error", fail);
      resolve();
    });
  });
  return {
    port: (server.address() as AddressInfo).port,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await new Promise<void>((resolve) => server.close(() => resolve()));
    },
  };
}

async function answer(options: AdminOptions, method: string, url: string, response: ServerResponse): Promise<void> {
  if (method !== "GET" && method !== "HEAD") return send(response, 405, "only GET and HEAD are supported\n");
  switch (url.split("?", 1)[0]) {
    case "/metrics":
      return send(response, 200, await options.registry.metrics(), options.registry.contentType);
    case "/healthz":
      return send(response, 200, "alive\n");
    case "/readyz": {
      const reasons = options.ready();
      if (reasons.length === 0) return send(response, 200, "ready\n");
      return send(response, 503, reasons.map((reason) => `not ready: ${reason}\n`).join(""));
    }
    default:
      return send(response, 404, "not found: try /metrics, /healthz or /readyz\n");
  }
}

function send(response: ServerResponse, status: number, body: string, type = "text/plain; charset=utf-8"): void {
  response.writeHead(status, { "content-type": type });
  response.end(body);
}
