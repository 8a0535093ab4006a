import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, statSync, writeFileSync } from "node:fs";
import { fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import { status } from "@grpc/grpc-js";
import { describe, expect, it } from "vitest";
import { callAccess } from "../../../../src/cluster/authority/call-access.ts";
import { RemapServiceClient } from "../../../../src/cluster/gen/baton/v1/remap.ts";
import { HealthClient } from "../../../../src/cluster/gen/grpc/health/v1/health.ts";
import { dial, serverStream, unary } from "../../../../src/cluster/rpc/client/client.ts";
import { checkHealth } from "../../../../src/cluster/rpc/client/health-client.ts";
import {
  fromServiceError,
  isUnreachable,
  timeoutError,
  toServiceError,
} from "../../../../src/cluster/rpc/codec/errors.ts";
import { remapToProto } from "../../../../src/cluster/rpc/codec/remap-codec.ts";
import { keepaliveTimeMs } from "../../../../src/cluster/rpc/limits.ts";
import { Refusal } from "../../../../src/cluster/rpc/server/handler.ts";
import { serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import { waitFor } from "../../../../src/runtime/retry.ts";
import { askReflection } from "../../../support/reflection.ts";
import { fakeRemapService, serveFake, socketDirectory } from "./fake-remaps.ts";
import { freshRemap } from "./remap-samples.ts";

const signal = new AbortController().signal;
const bounds = { signal, deadlineMs: 5_000 };
const remap = remapToProto(freshRemap);

describe("a server's endpoints", () => {
  it("are TCP ports and Unix sockets, whose files are deleted when the server ends", async () => {
    using directory = socketDirectory();
    const socket = directory.endpoint("c.sock");
    const path = socket.slice("unix:".length);
    {
      const services = [fakeRemapService({ get: async () => ({ ok: true, value: remap }) })];
      await using server = await serveGrpc({ endpoints: ["127.0.0.1:0", socket], services, signal });
      expect(server.endpoints[0]).toMatch(/^127\.0\.0\.1:[1-9]\d*$/);
      expect(statSync(path).mode & 0o777).toBe(0o660);
      for (const endpoint of server.endpoints) {
        using client = closing(dial(RemapServiceClient, endpoint));
        expect((await unary(client.value, "getRemap", { id: "r1" }, bounds)).id).toBe("r1");
      }
    }
    expect(existsSync(path)).toBe(false);
  });

  it("create the directory of their socket, because /run is empty after a reboot", async () => {
    using directory = socketDirectory();
    const endpoint = directory.endpoint("run/baton/c.sock");
    await using _server = await serveFake(endpoint, {});
    expect(await checkHealth(endpoint, bounds)).toEqual({ ok: true, serving: true });
  });

  it("can reuse the socket file of a killed process", async () => {
    using directory = socketDirectory();
    const endpoint = directory.endpoint("c.sock");
    const path = endpoint.slice("unix:".length);
    const script = `require("node:net").createServer().listen(${JSON.stringify(path)}, () => process.kill(process.pid, "SIGKILL"))`;
    await once(spawn(process.execPath, ["-e", script]), "exit");
    expect(existsSync(path)).toBe(true);
    await using _server = await serveFake(endpoint, {});
    expect(await checkHealth(endpoint, bounds)).toEqual({ ok: true, serving: true });
  });

  it("are refused if another process listens there, or if the file is not a socket", async () => {
    using directory = socketDirectory();
    const endpoint = directory.endpoint("c.sock");
    await using _first = await serveFake(endpoint, {});
    await expect(serveFake(endpoint, {})).rejects.toThrow("another process listens here");
    const file = directory.endpoint("file");
    writeFileSync(file.slice("unix:".length), "precious");
    await expect(serveFake(file, {})).rejects.toThrow("not a socket");
    expect(await checkHealth(endpoint, bounds)).toEqual({ ok: true, serving: true });
  });

  it("are closed when the signal aborts", async () => {
    using directory = socketDirectory();
    const controller = new AbortController();
    const endpoint = directory.endpoint("c.sock");
    await serveGrpc({ endpoints: [endpoint], services: [], signal: controller.signal });
    controller.abort();
    await waitFor(async () => !(await checkHealth(endpoint, bounds)).ok, { signal, timeoutMs: 5_000, what: "the end" });
  });
});

describe("a server that ends", () => {
  it.each(["TCP", "Unix"])("ends the streams of its %s clients, which need no ping to notice that", async (kind) => {
    using directory = socketDirectory();
    const service = fakeRemapService({
      async *watch(_request, context) {
        yield remap;
        await once(context.signal, "abort");
      },
    });
    const endpoints = [kind === "TCP" ? "127.0.0.1:0" : directory.endpoint("c.sock")];
    await using server = await serveGrpc({ endpoints, services: [service], signal });
    using client = closing(dial(RemapServiceClient, server.endpoints[0] ?? ""));
    const beforePing = { signal, deadlineMs: keepaliveTimeMs - 1_000 };
    const messages = serverStream(client.value, "watchRemap", { id: "r1" }, beforePing);
    await messages.next();
    await server[Symbol.asyncDispose]();
    const ending = await messages.next().catch((error: unknown) => error);
    expect(ending).not.toMatchObject({ code: status.DEADLINE_EXCEEDED });
    expect(isUnreachable(fromServiceError(ending))).toBe(true);
  });
});

describe("a handler", () => {
  it("refuses by returning an error, and reports a bug as INTERNAL without details", async () => {
    using directory = socketDirectory();
    const endpoint = directory.endpoint("c.sock");
    const bugs: unknown[] = [];
    let refuse = true;
    await using _server = await serveFake(
      endpoint,
      {
        get: async () => {
          if (!refuse) throw new Error("secret detail");
          return { ok: false, error: { code: "UNKNOWN_REMAP", message: "no remap r9" } };
        },
      },
      bugs,
    );
    using client = closing(dial(RemapServiceClient, endpoint));
    const refused = await unary(client.value, "getRemap", { id: "r9" }, bounds).catch(fromServiceError);
    expect(refused).toMatchObject({ code: "UNKNOWN_REMAP", message: "no remap r9", grpcCode: 5 });
    refuse = false;
    const failed = await unary(client.value, "getRemap", { id: "r9" }, bounds).catch(fromServiceError);
    expect(failed).toMatchObject({ code: "INTERNAL", message: expect.not.stringContaining("secret") });
    expect(bugs).toEqual([new Error("secret detail")]);
  });

  it("passes on refusals and timeouts of other servers", async () => {
    using directory = socketDirectory();
    const endpoint = directory.endpoint("c.sock");
    const bugs: unknown[] = [];
    const failures = [toServiceError({ code: "TRACKER_BEHIND", message: "shard 3 is behind" }), timeoutError(2_000)];
    const get = async () => {
      throw failures.shift();
    };
    await using _server = await serveFake(endpoint, { get }, bugs);
    using client = closing(dial(RemapServiceClient, endpoint));
    const ask = () => unary(client.value, "getRemap", { id: "r9" }, bounds).catch(fromServiceError);
    expect(await ask()).toMatchObject({ code: "TRACKER_BEHIND", message: "shard 3 is behind", stated: true });
    expect(await ask()).toMatchObject({ code: "NODE_TIMEOUT", message: "no answer within 2000 ms" });
    expect(bugs).toEqual([]);
  });

  it("of a stream sends messages until it ends or refuses", async () => {
    using directory = socketDirectory();
    const endpoint = directory.endpoint("c.sock");
    await using _server = await serveFake(endpoint, {
      async *watch({ id }) {
        yield remap;
        if (id === "gone") throw new Refusal({ code: "NOT_LEADER", message: "ask c2", details: { leader: "c2:1" } });
      },
    });
    using client = closing(dial(RemapServiceClient, endpoint));
    const seen: string[] = [];
    for await (const message of serverStream(client.value, "watchRemap", { id: "r1" }, { signal }))
      seen.push(message.id);
    expect(seen).toEqual(["r1"]);
    const messages = serverStream(client.value, "watchRemap", { id: "gone" }, { signal });
    await messages.next();
    const refusal = await messages.next().catch(fromServiceError);
    expect(refusal).toMatchObject({ code: "NOT_LEADER", details: { leader: "c2:1" } });
  });

  it("of a stream is notified when its caller cancels", async () => {
    using directory = socketDirectory();
    const endpoint = directory.endpoint("c.sock");
    let ended = false;
    await using _server = await serveFake(endpoint, {
      async *watch(_request, context) {
        yield remap;
        await new Promise((resolve) => context.signal.addEventListener("abort", resolve));
        ended = true;
      },
    });
    using client = closing(dial(RemapServiceClient, endpoint));
    for await (const _message of serverStream(client.value, "watchRemap", { id: "r1" }, { signal })) break;
    await waitFor(() => ended, { signal, timeoutMs: 5_000, what: "the handler to be notified" });
  });

  it("of a stream waits for a slow reader", async () => {
    using directory = socketDirectory();
    const endpoint = directory.endpoint("c.sock");
    const large = { ...remap, requestedBy: "x".repeat(100_000) };
    let produced = 0;
    await using _server = await serveFake(endpoint, {
      async *watch() {
        for (; produced < 1_000; produced++) yield large;
      },
    });
    using client = closing(dial(RemapServiceClient, endpoint));
    const messages = serverStream(client.value, "watchRemap", { id: "r1" }, { signal });
    await messages.next();
    let last = -1;
    const standsStill = () => {
      const still = produced === last;
      last = produced;
      return still;
    };
    await waitFor(standsStill, { signal, timeoutMs: 5_000, what: "the handler to wait", intervalMs: 200 });
    expect(produced).toBeLessThan(500);
    await messages.return();
  });
});

describe("a call", () => {
  it("ends with the abort reason", async () => {
    using directory = socketDirectory();
    const endpoint = directory.endpoint("c.sock");
    await using _server = await serveFake(endpoint, { get: () => new Promise(() => {}) });
    using client = closing(dial(RemapServiceClient, endpoint));
    const controller = new AbortController();
    const call = unary(client.value, "getRemap", { id: "r1" }, { signal: controller.signal, deadlineMs: 60_000 });
    setImmediate(() => controller.abort("enough"));
    await expect(call).rejects.toBe("enough");
  });

  it("ends at its deadline", async () => {
    using directory = socketDirectory();
    const endpoint = directory.endpoint("c.sock");
    await using _server = await serveFake(endpoint, { get: () => new Promise(() => {}) });
    using client = closing(dial(RemapServiceClient, endpoint));
    const failed = await unary(client.value, "getRemap", { id: "r1" }, { signal, deadlineMs: 50 }).catch(
      fromServiceError,
    );
    expect(failed).toMatchObject({ grpcCode: 4, stated: false });
  });
});

describe("health", () => {
  it("reports the readiness of the server, for its own services only", async () => {
    let ready = false;
    const services = [fakeRemapService({})];
    await using server = await serveGrpc({ endpoints: ["127.0.0.1:0"], services, signal, ready: () => ready });
    const [endpoint = ""] = server.endpoints;
    using client = closing(dial(HealthClient, endpoint));
    const check = (service: string) => unary(client.value, "check", { service }, bounds).catch(fromServiceError);
    expect(await check("")).toEqual({ status: 2 });
    expect(await check("baton.v1.RemapService")).toEqual({ status: 2 });
    ready = true;
    expect(await check("baton.v1.RemapService")).toEqual({ status: 1 });
    expect(await check("baton.v1.Nonsense")).toMatchObject({ grpcCode: 5 });
  });

  it("reports every change to a watcher", async () => {
    let ready = true;
    await using server = await serveGrpc({ endpoints: ["127.0.0.1:0"], services: [], signal, ready: () => ready });
    using client = closing(dial(HealthClient, server.endpoints[0] ?? ""));
    const seen = serverStream(client.value, "watch", { service: "" }, { signal });
    expect((await seen.next()).value).toEqual({ status: 1 });
    ready = false;
    expect((await seen.next()).value).toEqual({ status: 2 });
    await seen.return();
  });
});

describe("reflection", () => {
  it("lists the services and describes their messages and methods", async () => {
    await using server = await serveGrpc({ endpoints: ["127.0.0.1:0"], services: [fakeRemapService({})], signal });
    const [endpoint = ""] = server.endpoints;
    const { names, describes } = await askReflection(endpoint, "baton.v1.Remap");
    expect(names).toEqual(
      expect.arrayContaining(["baton.v1.RemapService", "baton.v1.NodeService", "grpc.health.v1.Health"]),
    );
    expect(describes).toBe(true);
    expect((await askReflection(endpoint, "baton.v1.RemapService.GetRemap")).describes).toBe(true);
    expect((await askReflection(endpoint, "baton.v1.Nothing")).describes).toBe(false);
  });

  it("has every service that somebody may call, and a valid map in ErrorInfo", async () => {
    await using server = await serveGrpc({ endpoints: ["127.0.0.1:0"], services: [], signal });
    const { names, file } = await askReflection(server.endpoints[0] ?? "", "google.rpc.ErrorInfo");
    const services = Object.keys(callAccess).flatMap((call) => /^baton[^/]+/.exec(call) ?? []);
    expect(names).toEqual(expect.arrayContaining(services));
    expect(String(file)).toContain(".google.rpc.ErrorInfo.MetadataEntry");
  });

  it("describes no empty reserved range, which grpcurl refuses", async () => {
    await using server = await serveGrpc({ endpoints: ["127.0.0.1:0"], services: [], signal });
    const { file = Buffer.alloc(0) } = await askReflection(server.endpoints[0] ?? "", "baton.v1.JoinResponse");
    const { messageType } = fromBinary(FileDescriptorProtoSchema, file);
    expect(messageType.find(({ name }) => name === "JoinResponse")?.field).toHaveLength(7);
    expect(messageType.flatMap(({ reservedRange }) => reservedRange).filter(({ start, end }) => end <= start)).toEqual(
      [],
    );
  });
});

function closing<T extends { close(): void }>(value: T): Disposable & { readonly value: T } {
  return { value, [Symbol.dispose]: () => value.close() };
}
