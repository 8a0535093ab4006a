import { once } from "node:events";
import { createSecureServer } from "node:http2";
import type { AddressInfo } from "node:net";
import { Server, ServerCredentials } from "@grpc/grpc-js";
import { describe, expect, it } from "vitest";
import { remapToProto } from "../../../../src/cluster/rpc/codec/remap-codec.ts";
import { BatonClient, CallFailed } from "../../../../src/sdk/client/client.ts";
import { type CreateRemapRequest, serveCluster } from "../../cli/fake-cluster.ts";
import { fakeRemapService, serveFake, socketDirectory } from "../../cluster/rpc/fake-remaps.ts";
import { drainingRemap, freshRemap } from "../../cluster/rpc/remap-samples.ts";
import { certificate, key } from "./certificate.ts";

const completed = { ...drainingRemap, phase: "completed", outcome: "completed" } as const;

describe("a client of the package", () => {
  it("takes its coordinators as one text, as in BATON_ENDPOINT", async () => {
    using directory = socketDirectory();
    await using _cluster = await serveCluster(directory.endpoint("up"));
    using client = new BatonClient(`${directory.endpoint("down")}, ${directory.endpoint("up")}`);
    expect((await client.getRemap("r1")).address).toBe(freshRemap.address);
  });

  it.each([
    ["", "name at least one coordinator"],
    ["localhost", "localhost: not an endpoint; expected host:port"],
  ])("refuses the endpoints %o and names the expected form", (endpoints, message) => {
    expect(() => new BatonClient(endpoints)).toThrow(message);
  });

  it("sends every remap with a key of its own, unless the caller gives one", async () => {
    using directory = socketDirectory();
    await using cluster = await serveCluster(directory.endpoint("1"));
    using client = new BatonClient(directory.endpoint("1"), { requestedBy: "deploy" });
    const request = { address: "203.0.113.10", target: "vm-b" };
    for (const own of [{}, {}, { idempotencyKey: "mine" }]) await client.createRemap({ ...request, ...own });
    const sent = cluster.requests<CreateRemapRequest>("createRemap");
    expect(new Set(sent.map(({ idempotencyKey }) => idempotencyKey)).size).toBe(3);
    expect(sent.at(-1)).toMatchObject({ idempotencyKey: "mine", requestedBy: "deploy", ...request });
  });

  it("waits until a remap drains or has ended", async () => {
    using directory = socketDirectory();
    await using _cluster = await serveCluster(directory.endpoint("1"), {
      watched: [freshRemap, drainingRemap, completed],
    });
    using client = new BatonClient(directory.endpoint("1"));
    expect((await client.waitForRemap("r1", "draining")).phase).toBe("draining");
    expect((await client.waitForRemap("r1")).phase).toBe("completed");
  });

  it("throws the refusal's code", async () => {
    using directory = socketDirectory();
    const refuse = { createRemap: { code: "ADDRESS_BUSY", message: "it is being moved" } } as const;
    await using _cluster = await serveCluster(directory.endpoint("1"), { refuse });
    using client = new BatonClient(directory.endpoint("1"));
    const failed = await client.createRemap({ address: "203.0.113.10", target: "vm-b" }).catch((error) => error);
    expect(failed).toBeInstanceOf(CallFailed);
    expect(failed).toMatchObject({ code: "ADDRESS_BUSY", message: "it is being moved", unreachable: false });
  });

  it("ends calls and watches by time limit and by signal", async () => {
    using directory = socketDirectory();
    const silent = new Promise<never>(() => {});
    await using _server = await serveFake(directory.endpoint("1"), {
      get: () => silent,
      watch: async function* () {
        yield remapToProto(freshRemap);
        await silent;
      },
    });
    using client = new BatonClient(directory.endpoint("1"));
    await expect(client.getRemap("r1", { timeoutMs: 50 })).rejects.toMatchObject({ name: "TimeoutError" });
    const controller = new AbortController();
    const reason = new Error("enough");
    const watching = (async () => {
      for await (const _ of client.watchRemap("r1", { signal: controller.signal })) controller.abort(reason);
    })();
    await expect(watching).rejects.toBe(reason);
  });

  it("encrypts its connections and checks the server's certificate", async () => {
    const server = new Server();
    server.addService(...fakeRemapService({ get: async () => ({ ok: true, value: remapToProto(freshRemap) }) }));
    const pair = { private_key: Buffer.from(key), cert_chain: Buffer.from(certificate) };
    const port = await new Promise<number>((resolve, reject) =>
      server.bindAsync("127.0.0.1:0", ServerCredentials.createSsl(null, [pair]), (error, bound) =>
        error === null ? resolve(bound) : reject(error),
      ),
    );
    try {
      using trusting = new BatonClient(`127.0.0.1:${port}`, { tls: { ca: certificate } });
      expect((await trusting.getRemap("r1")).id).toBe(freshRemap.id);
      using distrusting = new BatonClient(`127.0.0.1:${port}`, { tls: {} });
      await expect(distrusting.getRemap("r1")).rejects.toMatchObject({ unreachable: true });
    } finally {
      server.forceShutdown();
    }
  });

  it.each([
    ["sends a host name as the TLS server name", "localhost", ["localhost"]],
    ["sends no IP address as the TLS server name", "127.0.0.1", [false]],
    ["calls no server whose certificate lacks its IP address", "127.0.0.2", []],
  ])("%s", async (_, host, expected) => {
    const names: unknown[] = [];
    await using server = createSecureServer({ key, cert: certificate }, ({ socket, stream }) => {
      names.push(Reflect.get(socket, "servername"));
      stream.respond({ "content-type": "application/grpc", "grpc-status": "5" }, { endStream: true });
    });
    await once(server.listen(0, host), "listening");
    using client = new BatonClient(`${host}:${(server.address() as AddressInfo).port}`, { tls: { ca: certificate } });
    await expect(client.getRemap("r1")).rejects.toMatchObject({ unreachable: expected.length === 0 });
    expect(names).toEqual(expected);
  });
});
