/** The HTTP API of Hetzner Cloud. It repeats no request, because the coordinator may have lost the lead meanwhile. */
import http, { type IncomingMessage } from "node:http";
import https from "node:https";
import tls from "node:tls";
import { z } from "zod";
import { version } from "../../src/runtime/version.ts";
import { busyMs, Declined, refusal, type Surroundings } from "./driver.ts";
import { type HetznerSettings, hetznerSettings } from "./hetzner-settings.ts";

/** The most that the API allows. */
const itemsPerPage = 50;
const pagesMax = 200;
const answerCharactersMax = 16 * 1024 * 1024;
const hourMs = 3_600_000;
/** After the rate limit, the next call can make so many requests more than this one has. */
const spareRequests = 5;

const errorForm = z.object({ code: z.string(), message: z.string() });
const pageForm = z.looseObject({
  meta: z.object({ pagination: z.object({ next_page: z.number().nullish() }).optional() }).optional(),
});

export class HetznerApi implements Disposable {
  readonly #settings: HetznerSettings;
  readonly #signal: AbortSignal;
  readonly #agent: http.Agent;
  #requests = 0;

  constructor({ env, signal }: Surroundings) {
    this.#settings = hetznerSettings(env);
    this.#signal = signal;
    const ca = tls.getCACertificates("system").concat(tls.getCACertificates("default"));
    this.#agent = /^http:/i.test(this.#settings.endpoint)
      ? new http.Agent()
      : new https.Agent({ keepAlive: true, proxyEnv: env, ca });
  }

  /** Any failure is declined, because reading changes nothing. */
  async read<T>(path: string, form: z.ZodType<T>): Promise<T> {
    const answer = await this.#request(path).catch((error: Error) => {
      throw error instanceof Declined ? error : refusal(error.message);
    });
    return checked(path, form, answer);
  }

  /** Reads a page only when the caller needs it. */
  async *list<T>(collection: string, item: z.ZodType<T>): AsyncGenerator<T, void, undefined> {
    for (let page = 1; page <= pagesMax; page++) {
      const answer = await this.read(`${collection}?page=${page}&per_page=${itemsPerPage}`, pageForm);
      yield* checked(collection, z.array(item), answer[collection]);
      if (!answer.meta?.pagination?.next_page) return;
    }
    throw refusal(`the driver reads at most ${pagesMax * itemsPerPage} ${collection}, and the project has more`);
  }

  /** Starts an action. Throws another error than {@link Declined} if the change may have happened. */
  async act(path: string, body: object): Promise<void> {
    const failed = z.object({ action: z.object({ error: errorForm }) }).safeParse(await this.#request(path, body));
    if (failed.success) throw new Error(`Hetzner's action has failed: ${errorText(failed.data.action.error)}`);
  }

  [Symbol.dispose](): void {
    this.#agent.destroy();
  }

  async #request(path: string, body?: object): Promise<unknown> {
    this.#requests++;
    const { response, answer } = await this.#exchange(path, body).catch((error: NodeJS.ErrnoException) => {
      throw new Error(`the call to ${this.#settings.endpoint} has failed: ${error.message || error.code}`);
    });
    const status = response.statusCode ?? 0;
    if (status >= 200 && status < 300) return answer;
    const error = z.object({ error: errorForm }).safeParse(answer).data?.error;
    if (status === 429) throw new Declined({ retryAfterMs: this.#refillMs(response) });
    if (error?.code === "locked" || error?.code === "conflict") throw new Declined({ retryAfterMs: busyMs });
    const text = `Hetzner has answered with status ${status}${error === undefined ? "" : `: ${errorText(error)}`}`;
    throw error !== undefined && status < 500 ? refusal(text) : new Error(text);
  }

  /** The allowance grows evenly. `RateLimit-Reset` says when it is full again, which takes an hour. */
  #refillMs({ headers }: IncomingMessage): number {
    const perHour = Math.max(1, Number(headers["ratelimit-limit"]) || 3_600);
    return Math.min(hourMs, Math.ceil(((this.#requests + spareRequests) * hourMs) / perHour));
  }

  async #exchange(path: string, body: object | undefined): Promise<{ response: IncomingMessage; answer: unknown }> {
    const { endpoint, token } = this.#settings;
    const headers = {
      authorization: `Bearer ${token}`,
      "content-type": "application/json",
      "user-agent": `baton/${version}`,
    };
    const options = { method: body === undefined ? "GET" : "POST", headers, agent: this.#agent, signal: this.#signal };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      http.request(`${endpoint}/${path}`, options, resolve).on("error", reject).end(JSON.stringify(body));
    });
    let text = "";
    for await (const piece of response.setEncoding("utf8")) {
      text += piece;
      if (text.length > answerCharactersMax)
        throw new Error(`the answer has more than ${answerCharactersMax} characters`);
    }
    try {
      return { response, answer: JSON.parse(text) };
    } catch {
      return { response, answer: undefined };
    }
  }
}

function checked<T>(path: string, form: z.ZodType<T>, answer: unknown): T {
  const parsed = form.safeParse(answer);
  if (!parsed.success) throw refusal(`Hetzner's answer about ${path} has an unknown form`);
  return parsed.data;
}

const errorText = ({ code, message }: z.output<typeof errorForm>): string => `${message} (${code})`;
