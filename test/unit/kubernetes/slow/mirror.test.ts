/** The client's side of the API's contract, against a server on the loopback device. */

import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { Api, serverOf } from "../../../../src/kubernetes/api.ts";
import { Mirror } from "../../../../src/kubernetes/mirror.ts";
import { serviceCollection } from "../../../../src/kubernetes/services.ts";
import { systemClock } from "../../../../src/runtime/clock.ts";
import { FakeApi } from "../../../support/kubernetes-api.ts";
import { paths, serviceObject } from "../../../support/kubernetes-objects.ts";

describe("a mirror of the Services", () => {
  const collection = serviceCollection({ services: "all" });
  let resources: AsyncDisposableStack;
  let server: FakeApi;
  /** The number of Services after each change. */
  let sizes: (number | undefined)[];
  const put = (name: string | number): void => server.put(`${paths.services}/${name}`, serviceObject(["192.0.2.1"]));
  const until = (condition: () => unknown) => vi.waitUntil(condition, { timeout: 60_000, interval: 10 });
  const requests = (parameter: string) => server.requests.filter(({ url }) => url.searchParams.has(parameter));
  const line = (type: string, object: object): string => `${JSON.stringify({ type, object })}\n`;
  const failOnce = (parameter: string, status: number, headers = {}): void => {
    server.intercept = (url, response) => {
      if (!url.searchParams.has(parameter)) return false;
      server.intercept = () => false;
      return Boolean(response.writeHead(status, headers).end());
    };
  };

  beforeEach(async () => {
    [resources, sizes] = [new AsyncDisposableStack(), []];
    server = resources.use(await FakeApi.start());
    for (let name = 0; name < 250; name++) put(name);
    const mirror = new Mirror(
      resources.use(new Api(server.server, server.accountDirectory, systemClock)),
      collection,
      (): void => void sizes.push(mirror.items?.length),
    );
    const stop = new AbortController();
    const running = mirror.run({ warn: () => undefined }, stop.signal).catch(() => undefined);
    resources.defer(() => running);
    resources.defer(() => stop.abort());
    await until(() => mirror.isConnected);
  });
  afterEach(() => resources.disposeAsync());

  it("takes all pages at once, and then only the changes that matter", async () => {
    expect(requests("limit")).toHaveLength(3);
    server.put(`${paths.services}/0`, { metadata: { labels: { team: "a" } } });
    server.put(`${paths.services}/1`, { spec: { type: "ClusterIP" } });
    server.put(`${paths.services}/2`);
    put("new");
    await until(() => sizes.length === 4);
    expect(sizes).toEqual([250, 249, 248, 249]);
  });

  it("resumes a watch that has ended at its bookmark, with a rotated token", async () => {
    server.put(`${paths.nodes}/other`, {});
    server.rotateToken();
    server.endWatches(`${line("BOOKMARK", { metadata: { resourceVersion: "251" } })}{"type":"ADD`);
    put("new");
    await until(() => sizes.at(-1) === 251);
    expect(requests("allowWatchBookmarks").map(({ url }) => url.searchParams.get("resourceVersion"))).toEqual([
      "250",
      "251",
    ]);
    expect(requests("limit")).toHaveLength(3);
  });

  it("reads an event that arrives in pieces", async () => {
    server.put(`${paths.services}/large`, serviceObject(["192.0.2.2"], { annotations: { note: "ü".repeat(100_000) } }));
    await until(() => sizes.at(-1) === 251);
    expect(requests("watch")).toHaveLength(1);
  });

  it.each([
    ["410 within a watch", "none", line("ERROR", { code: 410 })],
    ["410 in place of a watch", "watch", ""],
    ["410 for a further page", "continue", line("ERROR", { code: 410 })],
    ["a line that is no JSON", "none", "<html>\n"],
  ])("lists again after %s, and never shows a part of a list", async (_, parameter, lastText) => {
    failOnce(parameter, 410);
    server.endWatches(lastText);
    for (const name of [0, 1]) server.put(`${paths.services}/${name}`);
    await until(() => sizes.length > 1);
    expect(sizes).toEqual([250, 248]);
  });

  it("waits as long as a 429 asks", async () => {
    failOnce("watch", 429, { "retry-after": "2" });
    server.endWatches();
    await until(() => requests("watch").length === 3);
    const [, refusedMs = 0, nextMs = 0] = requests("watch").map(({ atMs }) => atMs);
    expect(nextMs - refusedMs).toBeGreaterThan(1_950);
  });

  it("changes nothing while the server is down, and then catches up (Q3)", async () => {
    server.setDown(true);
    await until(() => requests("watch").length >= 3);
    put("new");
    expect(sizes).toEqual([250]);
    server.setDown(false);
    await until(() => sizes.at(-1) === 251);
  });

  it("sends no token to a server with another authority's certificate", async () => {
    using other = await FakeApi.start();
    copyFileSync(join(server.accountDirectory, "ca.crt"), join(other.accountDirectory, "ca.crt"));
    using api = new Api(other.server, other.accountDirectory, systemClock);
    await expect(api.list(collection, new AbortController().signal)).rejects.toThrow(/certificate/);
    expect(other.requests).toEqual([]);
  });
});

it("takes the server's address from a pod's environment", () => {
  expect(serverOf({ KUBERNETES_SERVICE_HOST: "fd00::1", KUBERNETES_SERVICE_PORT: "6443" })).toBe(
    "https://[fd00::1]:6443",
  );
  expect(() => serverOf({})).toThrow(/kubernetes.server/);
});
