/** What the command line says after a change that the store did not confirm. */
import { expect, test } from "vitest";
import { InventoryServiceService } from "../../../../src/cluster/gen/baton/v1/inventory.ts";
import { RemapServiceService } from "../../../../src/cluster/gen/baton/v1/remap.ts";
import { addressToProto } from "../../../../src/cluster/rpc/codec/inventory-codec.ts";
import { remapToProto } from "../../../../src/cluster/rpc/codec/remap-codec.ts";
import { unaryHandler } from "../../../../src/cluster/rpc/server/handler.ts";
import { serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import type { ErrorCode } from "../../../../src/core/api/error.ts";
import type { Remap } from "../../../../src/core/api/remap.ts";
import type { Result } from "../../../../src/core/api/result.ts";
import { fakeRemapService, socketDirectory } from "../../cluster/rpc/fake-remaps.ts";
import { freshRemap as sample } from "../../cluster/rpc/remap-samples.ts";
import { baton, type Ran, start } from "../baton.ts";

type Answer = ErrorCode | Remap | readonly Remap[];

const freshRemap: Remap = { ...sample, id: "rmwtn347e-2c28e18215" };
const { id, address, source, target, generation, policy } = freshRemap;
const lost: readonly Answer[] = ["STORE_UNAVAILABLE", "WRONG_PHASE"];
const completed: Remap = { ...freshRemap, phase: "completed", outcome: "completed" };

function replyOf(answer: Answer): Result<unknown> {
  if (typeof answer === "string") return { ok: false, error: { code: answer, message: "cause" } };
  return {
    ok: true,
    value: "id" in answer ? remapToProto(answer) : { remaps: answer.map(remapToProto), nextPageToken: "" },
  };
}

/** Runs a command at a coordinator whose methods give these answers in turn, and then repeat the last one. */
async function run(line: string, answers: Record<string, readonly Answer[]>, asked: unknown[] = []): Promise<Ran> {
  using directory = socketDirectory();
  const methods = Object.entries(answers).map(([method, list]) => {
    let calls = 0;
    const answer = async (request: unknown): Promise<Result<unknown>> => {
      asked.push(request);
      return replyOf(list[Math.min(calls++, list.length - 1)] ?? "INTERNAL");
    };
    return [method, unaryHandler(answer, (bug) => expect.unreachable(String(bug)))];
  });
  await using _server = await serveGrpc({
    endpoints: [directory.endpoint("1")],
    services: [[RemapServiceService, { ...fakeRemapService({})[1], ...Object.fromEntries(methods) }]],
    signal: new AbortController().signal,
  });
  return await baton([...line.split(" "), "--json", "--endpoint", directory.endpoint("1")]);
}

test("baton remap asks again with the same key, and reports the remap", async () => {
  const asked: unknown[] = [];
  const ran = await run(`remap ${address} --to ${target}`, { createRemap: ["STORE_UNAVAILABLE", freshRemap] }, asked);
  expect([ran.code, ran.err, JSON.parse(ran.out).id]).toEqual([0, "", id]);
  expect(asked).toEqual([asked[0], asked[0]]);
});

test.each<[string, Remap]>([
  ["abort", { ...freshRemap, phase: "aborted", outcome: "aborted" }],
  ["cut", { ...completed, outcome: "cut" }],
  ["release", { ...completed, policy: { ...policy, onDeadline: "keep" } }],
])("baton remaps %s reports the remap if its first attempt has ended it", async (order, remap) => {
  const ran = await run(`remaps ${order} ${id}`, { [`${order}Remap`]: lost, getRemap: [remap] });
  expect(ran).toMatchObject({ code: 0, out: expect.stringContaining(`"${remap.outcome}"`) });
});

test("baton remaps abort reports the remap back that its first attempt has started", async () => {
  const back = { ...freshRemap, id: "back", source: target, target: source, generation: generation + 1n };
  const ran = await run(`remaps abort ${id}`, {
    abortRemap: lost,
    getRemap: [completed],
    listRemaps: [[back, completed]],
  });
  expect(ran).toMatchObject({ code: 0, out: expect.stringContaining('"back"') });
});

test.each(["abort", "cut", "release"])("baton remaps %s is refused if no attempt had an effect", async (order) => {
  const answers = { [`${order}Remap`]: lost, getRemap: [completed], listRemaps: [[completed]] };
  expect(await run(`remaps ${order} ${id}`, answers)).toMatchObject({ code: 3 });
});

test.each<[string, Record<string, readonly Answer[]>]>([
  [`remap ${address} --to ${target}`, { createRemap: ["STORE_UNAVAILABLE"] }],
  [`remaps deadline ${id} 1h`, { setDeadline: ["STORE_UNAVAILABLE"] }],
  [`remaps cut ${id}`, { cutRemap: lost, getRemap: ["INTERNAL"] }],
])("baton %s says that the outcome is unknown if it can't find out", async (line, answers) => {
  const { code, err } = await run(line, answers);
  expect([code, err]).toEqual([1, expect.stringContaining("unknown whether the request was executed")]);
  expect(err).not.toMatch(/failed|refused/);
});

test("a request that changes nothing has failed", async () => {
  const ran = await run(`remaps show ${id}`, { getRemap: ["STORE_UNAVAILABLE"] });
  expect(ran).toMatchObject({ code: 1, err: "baton: failed (STORE_UNAVAILABLE): cause\n" });
});

test("after SIGTERM, baton addresses add reports what it has added, and leaves an unanswered address out of the undo", async () => {
  using directory = socketDirectory();
  const [asked, never] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const addAddress = async (request: { readonly address: string }): Promise<Result<unknown>> => {
    if (request.address !== address) {
      asked.resolve();
      await never.promise;
    }
    return { ok: true, value: addressToProto({ address, instance: source, private: address, generation }) };
  };
  const endpoint = directory.endpoint("1");
  await using _server = await serveGrpc({
    endpoints: [endpoint],
    services: [
      [InventoryServiceService, { addAddress: unaryHandler(addAddress, (bug) => expect.unreachable(String(bug))) }],
    ],
    signal: new AbortController().signal,
  });
  const running = start(["addresses", "add", address, "203.0.113.99", "--instance", source], {
    BATON_ENDPOINT: endpoint,
  });
  await asked.promise;
  running.child.kill("SIGTERM");
  const { out, err } = await running.ended;
  never.resolve();
  expect(running.child.signalCode).toBe("SIGTERM");
  expect(out).toBe(`${address} is mapped to ${source} (${address})\n`);
  expect(err).toContain("baton: 203.0.113.99: the coordinator has not answered, so the outcome is unknown");
  expect(err).toContain(`To undo what it has added:  baton addresses rm ${address}\n`);
});
