/** A copy of a collection that a watch keeps current. Only a complete list replaces it, so a failing server changes nothing. */
import { isDeepStrictEqual } from "node:util";
import type { Logger } from "../runtime/log.ts";
import { backoffBoundMs } from "../runtime/retry.ts";
import { type Api, type ApiObject, type Collection, hasStatus } from "./api.ts";

export const retryMs = { initialMs: 200, maxMs: 10_000 } as const;
const bookmarkWaitMs = 240_000;

export class Mirror<Raw extends ApiObject, Kept> {
  readonly #api: Api;
  readonly #collection: Collection<Raw, Kept>;
  readonly #onChange: () => void;
  #items: Map<string, Kept> | undefined;
  #version: string | undefined;
  isConnected = false;

  constructor(api: Api, collection: Collection<Raw, Kept>, onChange: () => void) {
    this.#api = api;
    this.#collection = collection;
    this.#onChange = onChange;
  }

  /** Undefined until the first list is complete. */
  get items(): Kept[] | undefined {
    return this.#items && [...this.#items.values()];
  }

  /** Throws only the abort reason. */
  async run(log: Pick<Logger, "warn">, signal: AbortSignal): Promise<never> {
    const { clock } = this.#api;
    for (let attempt = 1; ; attempt++) {
      const beganMs = clock.monotonicMs();
      try {
        if (await this.#follow(signal)) attempt = 1;
        // A server whose data is older than this version may send nothing, not even a bookmark. So list again.
        else if (clock.monotonicMs() - beganMs > bookmarkWaitMs) this.#version = undefined;
      } catch (error) {
        signal.throwIfAborted();
        this.isConnected = false;
        // 410: the version is too old. 504: it is too new, as after a restore of etcd.
        if (hasStatus(error, 410, 504) || error instanceof SyntaxError) this.#version = undefined;
        log.warn({ path: this.#collection.path, error: String(error) }, "could not watch; the last known state stays");
      }
      if (clock.monotonicMs() - beganMs > retryMs.maxMs) attempt = 1;
      await clock.sleep(Math.random() * backoffBoundMs(attempt, retryMs.initialMs, retryMs.maxMs), signal);
    }
  }

  /** Returns whether the watch has brought anything. */
  async #follow(signal: AbortSignal): Promise<boolean> {
    if (this.#version === undefined || this.#items === undefined) {
      ({ items: this.#items, version: this.#version } = await this.#api.list(this.#collection, signal));
      this.#onChange();
    }
    const items = this.#items;
    const from = this.#version;
    let hasEvents = false;
    const onOpen = (): void => {
      this.isConnected = true;
    };
    for await (const { type, object } of this.#api.watch(this.#collection, from, onOpen, signal)) {
      const { uid, resourceVersion } = object.metadata;
      this.#version = resourceVersion;
      hasEvents = true;
      if (type === "BOOKMARK") continue;
      const kept = type === "DELETED" ? undefined : this.#collection.read(object);
      if (isDeepStrictEqual(kept, items.get(uid))) continue;
      if (kept === undefined) items.delete(uid);
      else items.set(uid, kept);
      this.#onChange();
    }
    return hasEvents;
  }
}
