/** What the client's errors say about a change whose answer is missing or unclear. */
import { afterAll, describe, expect, it, vi } from "vitest";
import { ClusterServiceService } from "../../../../src/cluster/gen/baton/v1/cluster.ts";
import { EvacuationServiceService } from "../../../../src/cluster/gen/baton/v1/evacuation.ts";
import { InventoryServiceService } from "../../../../src/cluster/gen/baton/v1/inventory.ts";
import { Remap, RemapServiceService } from "../../../../src/cluster/gen/baton/v1/remap.ts";
import { unaryHandler } from "../../../../src/cluster/rpc/server/handler.ts";
import { type Service, serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import type { ErrorCode } from "../../../../src/core/api/error.ts";
import { accept, type Result, reject } from "../../../../src/core/api/result.ts";
import { BatonClient, CallFailed, type CallOptions, isInDoubt } from "../../../../src/sdk/client/client.ts";
import { socketDirectory } from "../../cluster/rpc/fake-remaps.ts";

type Answer = Promise<Result<unknown>>;

const silence: Answer = new Promise(() => {});
const refusal = async (code: ErrorCode): Answer => reject({ code, message: "no" });

/** Gets the name of each call that arrives. */
let answer: (method: string) => Answer = () => silence;

const definitions = [RemapServiceService, EvacuationServiceService, InventoryServiceService, ClusterServiceService];
const services = definitions.map((definition): Service => {
  const names = Object.entries(definition).flatMap(([name, method]) => (method.responseStream ? [] : [name]));
  const handlerOf = (name: string) =>
    unaryHandler(
      () => answer(name),
      () => undefined,
    );
  return [definition, Object.fromEntries(names.map((name) => [name, handlerOf(name)]))];
});
const directory = socketDirectory();
const endpoint = directory.endpoint("1");
const server = await serveGrpc({ endpoints: [endpoint], services, signal: new AbortController().signal });
const client = new BatonClient(endpoint);
afterAll(async () => {
  client.close();
  await server[Symbol.asyncDispose]();
  directory[Symbol.dispose]();
});

const address = "203.0.113.10";
const remap = { address, target: "vm-b" };
const errorOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => error);

const changes: Record<string, (options: CallOptions) => Promise<unknown>> = {
  createRemap: (options) => client.createRemap(remap, options),
  createRemaps: (options) => client.createRemaps({ remaps: [remap] }, options),
  abortRemap: (options) => client.abortRemap("r1", options),
  cutRemap: (options) => client.cutRemap("r1", options),
  cutConnections: (options) => client.cutConnections("r1", {}, options),
  releaseRemap: (options) => client.releaseRemap("r1", options),
  setShare: (options) => client.setShare("r1", 10, options),
  setDeadline: (options) => client.setDeadline("r1", 1, options),
  evacuate: (options) => client.evacuate({ source: "vm-a" }, options),
  drain: (options) => client.drain({ source: "vm-a" }, options),
  undoDrain: (options) => client.undoDrain({ source: "vm-a", id: "e1" }, options),
  stopEvacuation: (options) => client.stopEvacuation("e1", options),
  addAddress: (options) => client.addAddress(address, "vm-a", undefined, options),
  updateAddress: (options) => client.updateAddress(address, {}, options),
  removeAddress: (options) => client.removeAddress(address, options),
  removeInstance: (options) => client.removeInstance("vm-a", options),
  removeGateway: (options) => client.removeGateway("gw1", options),
  cordonInstance: (options) => client.cordonInstance("vm-a", true, options),
  beginAnew: (options) => client.beginAnew(options),
  setBuckets: (options) => client.setBuckets(address, 2, options),
  moveShard: (options) => client.moveShard(1, "t1", options),
  unpinShard: (options) => client.unpinShard(1, options),
};

/** Aborts when the call `last` arrives. `earlier` answers the calls before it. */
function abortAt(last: string | undefined, reason: unknown, earlier = answer): AbortSignal {
  const controller = new AbortController();
  answer = (method) => {
    if (last !== undefined && method !== last) return earlier(method);
    controller.abort(reason);
    return silence;
  };
  return controller.signal;
}

describe.each(Object.entries(changes))("%s", (_name, change) => {
  it("throws its signal's reason with inDoubt once it is sent, and without it before (B11)", async () => {
    const reason = new Error("enough");
    expect(await errorOf(change({ signal: AbortSignal.abort(reason) }))).toBe(reason);
    expect(isInDoubt(reason)).toBe(false);
    expect(await errorOf(change({ signal: abortAt(undefined, reason) }))).toBe(reason);
    expect(reason).toMatchObject({ inDoubt: true });
  });

  it.each([
    ["INTERNAL", true],
    ["NODE_TIMEOUT", true],
    ["ACCESS_DENIED", false],
    ["INVALID_ARGUMENT", false],
  ] as const)("answered by %s is in doubt: %s (B11)", async (code, inDoubt) => {
    answer = () => refusal(code);
    expect(await errorOf(change({}))).toMatchObject({ name: "CallFailed", code, inDoubt });
  });
});

it("throws a TimeoutError, which is in doubt for a change and not for a question (B11)", async () => {
  answer = () => silence;
  const [changed, asked] = await Promise.all([
    errorOf(client.drain({ source: "vm-a" }, { timeoutMs: 50 })),
    errorOf(client.planDrain({ source: "vm-a" }, { timeoutMs: 50 })),
  ]);
  expect(changed).toBeInstanceOf(DOMException);
  expect([changed, asked]).toMatchObject([{ name: "TimeoutError", inDoubt: true }, { name: "TimeoutError" }]);
  expect([changed, asked].map(isInDoubt)).toEqual([true, false]);
});

it.each([
  ["NOT_LEADER", false],
  ["STORE_UNAVAILABLE", true],
] as const)("aborted while it waits for a leader after %s, a change is in doubt: %s (B11)", async (code, inDoubt) => {
  const controller = new AbortController();
  const answers = vi.fn(() => refusal("NOT_LEADER")).mockReturnValueOnce(refusal(code));
  answer = answers;
  using waiting = new BatonClient(endpoint, { signal: controller.signal, onWaiting: () => controller.abort() });
  const error = await errorOf(waiting.createRemap(remap));
  expect(error).toBe(controller.signal.reason);
  expect(isInDoubt(error)).toBe(inDoubt);
});

it("stays in doubt if the abort ends its search for the effect of a lost attempt (B11)", async () => {
  const answers = vi.fn(() => refusal("WRONG_PHASE")).mockReturnValueOnce(refusal("STORE_UNAVAILABLE"));
  const signal = abortAt("getRemap", new Error("enough"), answers);
  expect(await errorOf(client.cutRemap("r1", { signal }))).toMatchObject({ message: "enough", inDoubt: true });
});

it("is in doubt if the answer to a change is not valid (B11)", async () => {
  answer = async () => accept(Remap.fromPartial({}));
  const error = await errorOf(client.createRemap(remap));
  expect(error).toMatchObject({ message: expect.stringContaining("answer is not valid"), inDoubt: true });
});

it.each(["enough", 0, Object.freeze(new Error("frozen"))])(
  "throws the reason %o unchanged, for which isInDoubt is true (B11)",
  async (reason) => {
    const error = await errorOf(client.createRemap(remap, { signal: abortAt(undefined, reason) }));
    expect(error).toBe(reason);
    expect(isInDoubt(error)).toBe(true);
  },
);

it("takes only its own errors for CallFailed, and a subclass only that one's", async () => {
  class Own extends CallFailed {}
  answer = () => refusal("ADDRESS_BUSY");
  const error = await errorOf(client.createRemap(remap));
  const others: unknown[] = [null, "CallFailed", Object.assign(new Error(), { name: "CallFailed" })];
  expect([error, ...others].map((one) => one instanceof CallFailed)).toEqual([true, false, false, false]);
  expect(error instanceof Own).toBe(false);
});
