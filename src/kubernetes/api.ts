/** The few calls of the Kubernetes API that baton makes. The official client would nearly double an agent's memory. */
import { readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { join } from "node:path";
import type { Clock } from "../runtime/clock.ts";
import { ServiceError } from "../runtime/service-error.ts";

const https = process.getBuiltinModule("node:https");

export interface ApiObject {
  readonly metadata: {
    readonly name: string;
    readonly namespace?: string;
    readonly uid: string;
    readonly resourceVersion: string;
    readonly deletionTimestamp?: string;
    readonly ownerReferences?: readonly { readonly uid: string }[];
    readonly labels?: Readonly<Record<string, string>>;
    readonly annotations?: Readonly<Record<string, string>>;
  };
}

/** A kind of object, and what baton keeps of each. */
export interface Collection<Raw extends ApiObject, Kept> {
  readonly path: string;
  readonly query?: Readonly<Record<string, string>>;
  read(object: Raw): Kept | undefined;
}

export type WatchEvent<Raw> =
  | { readonly type: "ADDED" | "MODIFIED" | "DELETED" | "BOOKMARK"; readonly object: Raw }
  | { readonly type: "ERROR"; readonly object: Status };

interface Status {
  readonly code?: number;
  readonly message?: string;
  readonly details?: { readonly retryAfterSeconds?: number };
}

export class ApiError extends Error {
  override readonly name = "ApiError";
  readonly expected = true;
  readonly status: number;

  constructor(status: number, message: string) {
    super(`the Kubernetes API answered ${status}: ${message.slice(0, 500)}`);
    this.status = status;
  }
}

export const hasStatus = (error: unknown, ...statuses: readonly number[]): boolean =>
  error instanceof ApiError && statuses.includes(error.status);

const writes = {
  create: { method: "POST", type: "application/json" },
  merge: { method: "PATCH", type: "application/merge-patch+json" },
  apply: { method: "PATCH", type: "application/apply-patch+yaml" },
} as const;

const pageItems = 100;
const silenceMaxMs = 15_000;
const watchSeconds = 300;
const retryAfterMaxSeconds = 300;
const textCharactersMax = 64 * 1_024 * 1_024;

/** The address that Kubernetes gives every pod. @throws ServiceError */
export function serverOf({ KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port }: NodeJS.ProcessEnv): string {
  if (!host) throw new ServiceError("KUBERNETES_SERVICE_HOST is not set: run this in a pod, or set kubernetes.server");
  return `https://${host.includes(":") ? `[${host}]` : host}:${port || 443}`;
}

/** All calls throw an {@link ApiError} or an error of the network. */
export class Api implements Disposable {
  readonly #server: string;
  readonly #directory: string;
  readonly #agent = new https.Agent({ keepAlive: true, keepAliveMsecs: silenceMaxMs });
  readonly clock: Clock;
  #pausedUntilMs = 0;
  writes = 0;

  constructor(server: string, accountDirectory: string, clock: Clock) {
    this.#server = server;
    this.#directory = accountDirectory;
    this.clock = clock;
  }

  async get<T>(path: string, signal: AbortSignal): Promise<T> {
    return JSON.parse(await textOf(await this.#request(path, signal))) as T;
  }

  async write(kind: keyof typeof writes, path: string, object: object, signal: AbortSignal): Promise<void> {
    const query = `?fieldManager=baton${kind === "apply" ? "&force=true" : ""}`;
    this.writes++;
    await textOf(await this.#request(path + query, signal, { ...writes[kind], body: JSON.stringify(object) }));
  }

  /** Reads all pages of the list. The keys of `items` are the objects' uids. */
  async list<Raw extends ApiObject, Kept>(
    { path, query, read }: Collection<Raw, Kept>,
    signal: AbortSignal,
  ): Promise<{ items: Map<string, Kept>; version: string }> {
    type Page = { items: Raw[] | null; metadata: { resourceVersion: string; continue?: string } };
    const items = new Map<string, Kept>();
    const search = new URLSearchParams({ ...query, limit: String(pageItems) });
    for (;;) {
      const page = await this.get<Page>(`${path}?${search}`, signal);
      for (const object of page.items ?? []) {
        const kept = read(object);
        if (kept !== undefined) items.set(object.metadata.uid, kept);
      }
      if (!page.metadata.continue) return { items, version: page.metadata.resourceVersion };
      search.set("continue", page.metadata.continue);
    }
  }

  /** Yields the changes after this version, until the server ends the watch. */
  async *watch<Raw extends ApiObject>(
    { path, query }: Collection<Raw, unknown>,
    resourceVersion: string,
    onOpen: () => void,
    signal: AbortSignal,
  ): AsyncGenerator<Exclude<WatchEvent<Raw>, { type: "ERROR" }>> {
    const options = { watch: "true", allowWatchBookmarks: "true", timeoutSeconds: String(watchSeconds) };
    const response = await this.#request(
      `${path}?${new URLSearchParams({ ...query, ...options, resourceVersion })}`,
      signal,
    );
    // A watch may be silent. TCP's keep-alives find a server that has vanished.
    response.socket.setKeepAlive(true, silenceMaxMs).setTimeout(watchSeconds * 1_000 + silenceMaxMs);
    onOpen();
    let rest = "";
    for await (const piece of response) {
      const lines = bounded(rest + piece).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines.filter((each) => each.trim() !== "")) {
        const event = JSON.parse(line) as WatchEvent<Raw>;
        if (event.type === "ERROR") throw this.#refusal(event.object);
        yield event;
      }
    }
  }

  [Symbol.dispose](): void {
    this.#agent.destroy();
  }

  async #request(
    path: string,
    signal: AbortSignal,
    write?: Record<"method" | "type" | "body", string>,
  ): Promise<IncomingMessage> {
    const pauseMs = this.#pausedUntilMs - this.clock.monotonicMs();
    if (pauseMs > 0) await this.clock.sleep(pauseMs, signal);
    // The kubelet replaces these files while the pod runs.
    const [token, ca] = ["token", "ca.crt"].map((name) => readFileSync(join(this.#directory, name), "utf8").trim());
    const headers = {
      authorization: `Bearer ${token}`,
      accept: "application/json",
      "user-agent": "baton",
      ...(write && { "content-type": write.type }),
    };
    const options = { method: write?.method ?? "GET", headers, ca, signal, agent: this.#agent, timeout: silenceMaxMs };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const request = https.request(new URL(path, this.#server), options, resolve);
      request.on("timeout", () => request.destroy(new Error("the Kubernetes API does not answer")));
      request.on("error", reject).end(write?.body);
    });
    const code = response.setEncoding("utf8").statusCode ?? 0;
    if (code >= 200 && code < 300) return response;
    const details = { retryAfterSeconds: Number(response.headers["retry-after"]) };
    throw this.#refusal({ code, message: await textOf(response), details });
  }

  /** A server that asks for a pause gets no request of any kind until then. */
  #refusal({ code = 500, message = "", details }: Status): ApiError {
    const seconds = Math.min(details?.retryAfterSeconds || Number(code === 429), retryAfterMaxSeconds);
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, this.clock.monotonicMs() + seconds * 1_000);
    return new ApiError(code, message);
  }
}

async function textOf(response: IncomingMessage): Promise<string> {
  let text = "";
  for await (const piece of response) text = bounded(text + piece);
  return text;
}

function bounded(text: string): string {
  if (text.length > textCharactersMax)
    throw new Error(`an answer of the Kubernetes API has over ${textCharactersMax} characters`);
  return text;
}
