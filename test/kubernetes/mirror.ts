/** Follows the objects of one kind in the test cluster. It shares no code with baton's client, which the tests judge. */
import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import type { Cluster, NodeName } from "./cluster.ts";

export interface ApiObject {
  readonly metadata: {
    readonly uid: string;
    readonly name: string;
    readonly labels?: Readonly<Record<string, string>>;
    readonly annotations?: Readonly<Record<string, string>>;
    readonly deletionTimestamp?: string;
  };
}

export interface Pod extends ApiObject {
  readonly spec: { readonly nodeName?: NodeName };
  readonly status: {
    readonly podIPs?: readonly { readonly ip: string }[];
    readonly containerStatuses?: readonly {
      readonly ready: boolean;
      readonly containerID: string;
      readonly restartCount: number;
    }[];
  };
}

export interface EndpointSlice extends ApiObject {
  readonly endpoints:
    | readonly { readonly nodeName: NodeName; readonly conditions: Readonly<Record<"ready" | "serving", boolean>> }[]
    | null;
}

export interface ServiceEvent extends ApiObject {
  readonly involvedObject: { readonly name: string };
  readonly reason: string;
  readonly message: string;
}

const retryMs = 500;

export const isReady = ({ metadata, status }: Pod): boolean =>
  metadata.deletionTimestamp === undefined && status.containerStatuses?.[0]?.ready === true;

export class Mirror<Item extends ApiObject> implements Disposable {
  readonly #stop = new AbortController();
  readonly #socketPath: string;
  #items = new Map<string, Item>();

  constructor(cluster: Cluster, path: string) {
    this.#socketPath = cluster.file("api.sock");
    void this.#run(path);
  }

  get items(): Item[] {
    return [...this.#items.values()];
  }

  labelled(label: string, value: string): Item[] {
    return this.items.filter(({ metadata }) => metadata.labels?.[label] === value);
  }

  [Symbol.dispose](): void {
    this.#stop.abort();
  }

  /** While the API server is away, the last state stays. */
  async #run(path: string): Promise<void> {
    while (!this.#stop.signal.aborted) await this.#follow(path).catch(() => delay(retryMs));
  }

  async #follow(path: string): Promise<void> {
    const list = (await json(await this.#get(path))) as { metadata: { resourceVersion: string }; items: Item[] };
    this.#items = new Map(list.items.map((item) => [item.metadata.uid, item]));
    const input = await this.#get(`${path}?watch=1&resourceVersion=${list.metadata.resourceVersion}`);
    for await (const line of createInterface({ input })) {
      const { type, object } = JSON.parse(line) as { type: string; object: Item };
      if (type === "DELETED") this.#items.delete(object.metadata.uid);
      else if (type !== "ERROR") this.#items.set(object.metadata.uid, object);
    }
  }

  async #get(path: string): Promise<IncomingMessage> {
    const request = get({ socketPath: this.#socketPath, path, signal: this.#stop.signal });
    // The response reports later errors, too.
    request.on("error", () => undefined);
    const [response] = (await once(request, "response")) as [IncomingMessage];
    if (response.statusCode === 200) return response;
    response.resume();
    throw new Error(`${path}: status ${response.statusCode}`);
  }
}
