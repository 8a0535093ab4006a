/** gRPC between members, strangers and servers of every kind: who is let in, and what the others are told (SPEC A1 to A5). */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { Authority } from "../../../../src/cluster/authority/certificate.ts";
import type { Identity, Trust } from "../../../../src/cluster/authority/identity.ts";
import { InventoryServiceClient, InventoryServiceService } from "../../../../src/cluster/gen/baton/v1/inventory.ts";
import { NodeKind, NodeServiceClient } from "../../../../src/cluster/gen/baton/v1/node.ts";
import { BatonClient } from "../../../../src/cluster/rpc/client/baton-client.ts";
import { dial, unary } from "../../../../src/cluster/rpc/client/client.ts";
import { checkHealth } from "../../../../src/cluster/rpc/client/health-client.ts";
import { causeOf, fromServiceError } from "../../../../src/cluster/rpc/codec/errors.ts";
import { nodeService } from "../../../../src/cluster/rpc/server/node-stream.ts";
import { type GrpcServer, type Service, serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import { waitFor } from "../../../../src/runtime/retry.ts";
import { closedTrust, testAuthority, testIdentity } from "../../../support/identities.ts";

const { signal } = new AbortController();
const dayMs = 86_400_000;
const openTrust: Trust = { ...closedTrust, plainAccepted: true };

interface Asked {
  readonly address: string;
  readonly requestedBy: string;
}

describe("a connection", () => {
  let authority: Authority;
  const removed: Asked[] = [];
  const greeted: string[] = [];
  const inventory: Service = [
    InventoryServiceService,
    {
      removeAddress: (call: { request: Asked }, callback: (error: null, response: object) => void) => {
        removed.push(call.request);
        callback(null, {});
      },
    },
  ];
  const nodes = nodeService((hello, stream) => {
    greeted.push(hello.name);
    stream.welcome();
    return { kind: "waits", listener: { status: () => {}, closed: () => {} } };
  });

  beforeAll(async () => {
    authority = await testAuthority();
  });

  const open: GrpcServer[] = [];
  afterAll(async () => {
    for (const server of open) await server[Symbol.asyncDispose]();
  });

  async function serve(identity: Identity | undefined): Promise<string> {
    const server = await serveGrpc({ endpoints: ["127.0.0.1:0"], services: [inventory, nodes], signal, identity });
    open.push(server);
    return server.endpoints[0] ?? "";
  }
  const coordinator = (trust: Trust = closedTrust) =>
    testIdentity(authority, { role: "coordinator", name: "c1", trust });
  const operator = (trust: Trust = closedTrust) => testIdentity(authority, { role: "operate", name: "alice", trust });

  /** Undefined: the call was answered. */
  async function refusal(endpoint: string, identity: Identity | undefined): Promise<string | undefined> {
    const client = dial(InventoryServiceClient, endpoint, {}, identity);
    const before = removed.length;
    try {
      const request = { address: "203.0.113.1", requestedBy: "mallory" };
      await unary(client, "removeAddress", request, { signal, deadlineMs: 5_000 });
      return undefined;
    } catch (error) {
      expect(removed).toHaveLength(before);
      return causeOf(fromServiceError(error));
    } finally {
      client.close();
    }
  }

  it("is made by baton/client with the identity of a file", async () => {
    const endpoint = await serve(await coordinator());
    const directory = mkdtempSync(join(tmpdir(), "baton-identity-"));
    try {
      const identity = join(directory, "alice.json");
      writeFileSync(identity, JSON.stringify((await operator()).content), { mode: 0o600 });
      using client = new BatonClient(endpoint, { identity, requestedBy: "mallory" });
      await client.removeAddress("203.0.113.7");
      expect(removed.at(-1)).toMatchObject({ address: "203.0.113.7", requestedBy: "alice" });
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  it("gives the request the name that the certificate proves", async () => {
    expect(await refusal(await serve(await coordinator()), await operator())).toBeUndefined();
    expect(removed.at(-1)).toMatchObject({ requestedBy: "alice" });
  });

  it("without TLS is refused, except while the cluster becomes secure", async () => {
    expect(await refusal(await serve(await coordinator()), undefined)).toContain("only members with a certificate");
    expect(await refusal(await serve(await coordinator(openTrust)), undefined)).toBeUndefined();
    expect(removed.at(-1)).toMatchObject({ requestedBy: "mallory" });
  });

  it("to a server without TLS is made only while the cluster becomes secure", async () => {
    const endpoint = await serve(undefined);
    expect(await refusal(endpoint, await operator())).toContain("does not speak TLS");
    expect(await refusal(endpoint, await operator(openTrust))).toBeUndefined();
  });

  it("between two clusters is refused by the client", async () => {
    const stranger = await testIdentity(await testAuthority("other"), { role: "administer", name: "eve" });
    expect(await refusal(await serve(await coordinator()), stranger)).toContain("another cluster's CA");
  });

  it("with another cluster's certificate is refused by the server", async () => {
    const stranger = await testIdentity(await testAuthority("test"), { role: "administer", name: "eve" });
    stranger.replace({ authority: authority.certificate });
    expect(await refusal(await serve(await coordinator()), stranger)).toContain("issued by another cluster's CA");
  });

  it.each([
    ["ahead", dayMs],
    ["behind", -dayMs],
  ])("with a certificate from a clock that is a day %s is refused, and names the clocks", async (_, byMs) => {
    const asked = { role: "operate", name: "alice", atMs: Date.now() + byMs } as const;
    expect(await refusal(await serve(await coordinator()), await testIdentity(authority, asked))).toContain(
      "check the clocks",
    );
  });

  it("of a revoked member ends, and is refused afterwards", async () => {
    const server = await coordinator();
    const endpoint = await serve(server);
    const alice = await operator();
    const client = dial(InventoryServiceClient, endpoint, {}, alice);
    const ask = () =>
      unary(client, "removeAddress", { address: "203.0.113.1", requestedBy: "" }, { signal, deadlineMs: 5_000 });
    await ask();
    const { X509Certificate } = await import("node:crypto");
    const { serialNumber } = new X509Certificate(alice.content.certificate);
    server.replace({ trust: { ...closedTrust, revoked: [serialNumber] } });
    const refusedFor = async () => {
      const outcome = await ask().then(() => undefined, fromServiceError);
      return outcome?.code === "ACCESS_DENIED" ? outcome.message : undefined;
    };
    const message = await waitFor(refusedFor, { signal, timeoutMs: 10_000, what: "the refusal" });
    expect(message).toContain("the certificate of alice is revoked");
    client.close();
  });

  it("to a revoked server is ended by the client (A4)", async () => {
    const [server, alice] = [await coordinator(), await operator()];
    const client = dial(InventoryServiceClient, await serve(server), {}, alice);
    const request = { address: "203.0.113.1", requestedBy: "" };
    const ask = () =>
      unary(client, "removeAddress", request, { signal, deadlineMs: 5_000 }).then(() => "answered", String);
    expect(await ask()).toBe("answered");
    alice.replace({ trust: { ...closedTrust, revoked: [server.serial] } });
    await expect.poll(ask, { timeout: 10_000 }).toContain("the certificate of the server c1 is revoked");
    client.close();
  });

  it("to an agent that poses as a coordinator is refused by the client", async () => {
    const agent = await testIdentity(authority, { role: "agent", name: "vm-a" });
    expect(await refusal(await serve(agent), await operator())).toContain(
      "may not answer calls of baton.v1.InventoryService",
    );
  });

  it("with a renewed certificate works at a server that runs on", async () => {
    const server = await coordinator();
    const endpoint = await serve(server);
    const { certificate, key } = (await coordinator()).content;
    server.replace({ certificate, key });
    expect(await refusal(endpoint, await operator())).toBeUndefined();
  });

  it("of a node counts for its own name and kind only", async () => {
    const endpoint = await serve(await coordinator());
    const vmA = await testIdentity(authority, { role: "agent", name: "vm-a" });
    const hello = async (name: string, kind: NodeKind): Promise<string> => {
      const client = dial(NodeServiceClient, endpoint, {}, vmA);
      const { promise, resolve } = Promise.withResolvers<string>();
      const stream = client.connect();
      stream.on("error", (error) => resolve(fromServiceError(error).message));
      stream.once("metadata", () => resolve("welcome"));
      stream.on("data", () => undefined);
      const own = { name, kind, boot: Buffer.alloc(16), version: "1", devices: [], privateAddresses: ["10.0.0.1"] };
      stream.write({ report: { $case: "hello", value: { ...helloDefaults, ...own, checks: [], peers: [] } } });
      const outcome = await promise;
      stream.cancel();
      client.close();
      return outcome;
    };
    expect(await hello("vm-b", NodeKind.AGENT)).toContain("the certificate is that of vm-a");
    expect(await hello("vm-a", NodeKind.GATEWAY)).toContain("for the role agent");
    expect(greeted).toEqual([]);
    expect(await hello("vm-a", NodeKind.AGENT)).toBe("welcome");
  });

  it("for the health of a server needs no certificate of one's own", async () => {
    const endpoint = await serve(await coordinator(openTrust));
    expect(await checkHealth(endpoint, { signal, deadlineMs: 5_000 })).toEqual({ ok: true, serving: true });
  });
});

const helloDefaults = {
  held: undefined,
  channels: [],
  publicMtu: 0,
  features: [],
  offlineHook: false,
  resetsConnections: false,
  kernel: Buffer.alloc(0),
  takesChanges: false,
  wireguardKey: Buffer.alloc(0),
  tunnelAddress: "",
  sshKey: Buffer.alloc(0),
};
