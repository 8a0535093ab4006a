/** The web service to which the example of a subscriber posts its events. */
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";

/** Returns the HTTP status for the nth request with this event. */
type Answer = (id: string, nth: number) => number;

/** It answers nothing until requests have come for two paths. So a replica that works alone gets nowhere. */
export class Webhook implements AsyncDisposable {
  /** The ids of the events that have got the status 200. */
  readonly accepted: string[] = [];
  readonly #server: Server;

  private constructor(answer: Answer) {
    const paths = new Set<string | undefined>();
    const shared = Promise.withResolvers<void>();
    const counts = new Map<string, number>();
    this.#server = createServer((request, response) => {
      if (paths.add(request.url).size > 1) shared.resolve();
      const respond = (event: unknown): void => {
        const { id } = event as { readonly id: string };
        const nth = (counts.get(id) ?? 0) + 1;
        counts.set(id, nth);
        response.statusCode = answer(id, nth);
        if (response.statusCode === 200) this.accepted.push(id);
        response.end();
      };
      shared.promise.then(() => json(request)).then(respond, () => response.destroy());
    });
  }

  static async start(answer: Answer): Promise<Webhook> {
    const webhook = new Webhook(answer);
    await once(webhook.#server.listen(0, "127.0.0.1"), "listening");
    return webhook;
  }

  /** Ends with a slash. */
  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections();
    await this.#server[Symbol.asyncDispose]();
  }
}
