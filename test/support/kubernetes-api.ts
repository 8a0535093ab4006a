/** An imitation of the Kubernetes API over TLS: lists in pages, watches, patches, and the faults that a test asks for. */
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import type { IncomingMessage, ServerResponse } from "node:http";
import { createServer, type Server } from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { json } from "node:stream/consumers";
import { createAuthority, issue } from "../../src/cluster/authority/certificate.ts";
import { createKeyPair } from "../../src/cluster/authority/key-pair.ts";
import type { ApiObject } from "../../src/kubernetes/api.ts";

export type Stored = ApiObject & { readonly reason?: string; readonly message?: string };

function merged(target: unknown, patch: unknown): unknown {
  if (typeof patch !== "object" || patch === null || Array.isArray(patch)) return patch;
  const result: Record<string, unknown> = { ...(target as object) };
  for (const [key, value] of Object.entries(patch))
    if (value === null) delete result[key];
    else result[key] = merged(result[key], value);
  return result;
}

export class FakeApi implements Disposable {
  readonly accountDirectory: string = mkdtempSync(join(tmpdir(), "baton-account-"));
  readonly requests: { method: string; url: URL; atMs: number }[] = [];
  /** With the path of their collection. */
  readonly watches = new Map<ServerResponse, string>();
  readonly #objects = new Map<string, Stored>();
  readonly #history: { collection: string; line: string }[] = [];
  readonly #listener: Server;
  #token = "";
  server = "";
  /** Returns true if it has answered in place of the server. */
  intercept: (url: URL, response: ServerResponse) => boolean = () => false;

  private constructor(key: string, cert: string) {
    this.#listener = createServer({ key, cert }, (request, response) => {
      this.#answer(request, response).catch(() => response.destroy());
    });
    this.rotateToken();
  }

  static async start(host = "127.0.0.1"): Promise<FakeApi> {
    const [authority, { key, publicKey }] = [await createAuthority("test", Date.now()), createKeyPair()];
    const subject = { role: "coordinator", name: "api" } as const;
    const { certificate } = await issue(authority, {
      subject,
      publicKey,
      addresses: [host],
      nowMs: Date.now(),
      lifetimeMs: 3_600_000,
    });
    const api = new FakeApi(key, certificate);
    writeFileSync(join(api.accountDirectory, "ca.crt"), authority.certificate);
    await once(api.#listener.listen(0, host), "listening");
    api.server = `https://${host}:${(api.#listener.address() as AddressInfo).port}`;
    return api;
  }

  rotateToken(): void {
    this.#token += "t";
    writeFileSync(join(this.accountDirectory, "token"), `${this.#token}\n`);
  }

  /** Creates or patches an object. Without a patch it deletes it. */
  put(path: string, patch?: object): void {
    const before = this.#objects.get(path);
    const metadata = { name: basename(path), uid: path, resourceVersion: String(this.#history.length + 1) };
    const object = merged(merged(before, patch ?? {}), { metadata }) as Stored;
    if (patch === undefined) this.#objects.delete(path);
    else this.#objects.set(path, object);
    const change = before === undefined ? "ADDED" : "MODIFIED";
    const line = `${JSON.stringify({ type: patch === undefined ? "DELETED" : change, object })}\n`;
    this.#history.push({ collection: dirname(path), line });
    for (const [response, collection] of this.watches) if (collection === dirname(path)) response.write(line);
  }

  list(collection: string): Stored[] {
    return [...this.#objects].flatMap(([path, object]) => (dirname(path) === collection ? object : []));
  }

  endWatches(lastText = ""): void {
    for (const response of this.watches.keys()) response.end(lastText);
    this.watches.clear();
  }

  /** A server that is down resets every connection. */
  setDown(isDown: boolean): void {
    this.intercept = (_, response) => isDown && Boolean(response.destroy());
    this.#listener.closeAllConnections();
  }

  [Symbol.dispose](): void {
    this.#listener.close().closeAllConnections();
    rmSync(this.accountDirectory, { recursive: true, force: true });
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const [url, method] = [new URL(request.url ?? "", this.server), request.method ?? ""];
    const { pathname: path, searchParams: query } = url;
    const send = (status: number, body: object = {}): unknown => response.writeHead(status).end(JSON.stringify(body));
    this.requests.push({ method, url, atMs: performance.now() });
    if (this.intercept(url, response)) return undefined;
    if (request.headers.authorization !== `Bearer ${this.#token}`) return send(401);
    if (method !== "GET") {
      const patch = (await json(request)) as Stored;
      const { resourceVersion } = patch.metadata;
      if (resourceVersion && resourceVersion !== this.#objects.get(path)?.metadata.resourceVersion) return send(409);
      this.put(method === "POST" ? `${path}/${this.#history.length}` : path, patch);
      return send(200);
    }
    if (query.has("watch")) {
      response.on("close", () => this.watches.delete(response)).flushHeaders();
      for (const { collection, line } of this.#history.slice(Number(query.get("resourceVersion"))))
        if (collection === path) response.write(line);
      return this.watches.set(response, path);
    }
    if (query.has("limit")) return send(200, this.#page(path, query));
    return send(this.#objects.has(path) ? 200 : 404, this.#objects.get(path));
  }

  #page(path: string, query: URLSearchParams): object {
    const [label = "", value] = query.get("labelSelector")?.split("=") ?? [];
    const all = this.list(path).filter(({ metadata }) => metadata.labels?.[label] === value);
    const [from = 0, version = this.#history.length] = query.get("continue")?.split("+").map(Number) ?? [];
    const to = from + Number(query.get("limit"));
    return {
      items: all.slice(from, to),
      metadata: { resourceVersion: String(version), continue: to < all.length ? `${to}+${version}` : "" },
    };
  }
}
