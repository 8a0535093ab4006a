/** What a program meets in baton/client: discovery, look-ups of owners, JSON and wrong arguments. */
import { afterEach, expect, test, vi } from "vitest";
import { plainText } from "../../../../services/console/model/tables.ts";
import { remapToProto } from "../../../../src/cluster/rpc/codec/remap-codec.ts";
import { ownerService } from "../../../../src/cluster/rpc/server/owner-server.ts";
import { serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import { accept } from "../../../../src/core/api/result.ts";
import { BatonClient, flowKey } from "../../../../src/sdk/client/client.ts";
import { serveFake, socketDirectory } from "./fake-remaps.ts";
import { freshRemap } from "./remap-samples.ts";

const ends = { address: "203.0.113.10", port: 80, peer: "198.51.100.2", peerPort: 5 };
const get = async () => accept(remapToProto(freshRemap));

afterEach(() => vi.unstubAllEnvs());

test("only a client that names no coordinator takes the identity of the environment", async () => {
  using directory = socketDirectory();
  await using server = await serveFake(directory.endpoint("c"), { get });
  vi.stubEnv("BATON_IDENTITY", "/missing/identity.json");
  expect(() => new BatonClient()).toThrow("/missing/identity.json");
  using client = new BatonClient(server.endpoints);
  expect(await client.getRemap("r1")).toEqual(freshRemap);
});

test("an answer keeps its bigint fields, which JSON has as strings and the console as numbers", async () => {
  using directory = socketDirectory();
  await using server = await serveFake(directory.endpoint("c"), { get });
  using client = new BatonClient(server.endpoints);
  const remap = await client.getRemap("r1");
  expect(remap.generation).toBeTypeOf("bigint");
  expect(JSON.parse(JSON.stringify(remap))).toMatchObject({
    generation: `${remap.generation}`,
    followed: { bytes: "0" },
  });
  expect(JSON.parse(plainText(remap)).followed.bytes).toBe(0);
});

test("the code tells a dead coordinator from a wrong argument, whose field the message names", async () => {
  using directory = socketDirectory();
  using client = new BatonClient(directory.endpoint("dead"));
  await expect(client.getRemap("r1")).rejects.toMatchObject({ code: "UNREACHABLE", unreachable: true });
  const wrong = {
    "policy.deadlineMs": () => client.createRemap({ ...ends, target: "vm-b", policy: { deadlineMs: -5 } }),
    deadlineMs: () => client.setDeadline("r1", 0.5),
    address: () => client.lookupOwner({ ...ends, address: "example.com" }),
    peer: () => client.lookupOwner({ ...ends, peer: "fd00::1" }),
    peerPort: () => client.lookupOwner({ ...ends, peerPort: 65_536 }),
  };
  for (const [field, call] of Object.entries(wrong))
    await expect(call()).rejects.toMatchObject({
      code: "INVALID_ARGUMENT",
      message: expect.stringMatching(`^${field}: `),
    });
});

test("a key has the address that a dual-stack socket reports in its IPv4 form", () => {
  expect(flowKey({ ...ends, peer: `::ffff:${ends.peer}` })).toEqual({ ...ends, protocol: "tcp" });
});

test("simultaneous look-ups share calls, and each gets its own result", async () => {
  const sizes: number[] = [];
  const service = ownerService(async ({ keys }) => {
    sizes.push(keys.length);
    return accept(
      keys.map(({ port }) =>
        port === 0 ? { kind: "unknown-address" } : { kind: "owned", owner: `vm${port}`, state: "open" },
      ),
    );
  }, console.error);
  const { signal } = new AbortController();
  await using server = await serveGrpc({ endpoints: ["127.0.0.1:0"], services: [service], signal });
  using client = new BatonClient(server.endpoints);
  const ports = Array.from({ length: 250 }, (_, port) => port);
  const [foreign, aborted, ...others] = await Promise.allSettled(
    ports.map((port) => client.lookupOwner({ ...ends, port }, port === 1 ? { signal: AbortSignal.abort("stop") } : {})),
  );
  expect([foreign, aborted]).toMatchObject([{ reason: { code: "UNKNOWN_ADDRESS" } }, { reason: "stop" }]);
  expect(others).toMatchObject(ports.slice(2).map((port) => ({ value: { owner: `vm${port}` } })));
  expect(sizes).toEqual([99, 100, 50]);
});
